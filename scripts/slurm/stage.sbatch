#!/bin/bash
# A stage of the workflow over several nodes: train, or evaluate NAME (docs/cluster.md).
# `losh submit` submits both, in order. By hand:
#
#     job=$(sbatch --parsable scripts/slurm/stage.sbatch train)
#     sbatch --dependency=afterok:$job --nodes=1 scripts/slurm/stage.sbatch evaluate a2d_sentences
#
#SBATCH --job-name=losh
#SBATCH --nodes=2
#SBATCH --ntasks-per-node=1
#SBATCH --gpus-per-node=4
#SBATCH --cpus-per-task=32
#SBATCH --time=24:00:00
#SBATCH --output=losh-%j.log
#SBATCH --open-mode=append
# Taken away for another job, or two minutes before its time ends, it saves and queues again.
#SBATCH --requeue
#SBATCH --signal=B:TERM@120

set -u
cd "${SLURM_SUBMIT_DIR:?submit it with sbatch, from the repository}"
# A job keeps the environment that was active when it was submitted.
if [ -z "${VIRTUAL_ENV:-}" ] && [ "${CONDA_DEFAULT_ENV:-base}" = base ] && ! command -v losh >/dev/null; then
    [ -f .venv/bin/activate ] && source .venv/bin/activate
fi
stage=${1:?name a stage: train, or evaluate NAME}

per_node=${LOSH_PROCESSES_PER_NODE:-gpu} threads=4
if [ "${SLURM_GPUS_ON_NODE:-${SLURM_GPUS_PER_NODE:-}}" = 0 ]; then
    per_node=${LOSH_PROCESSES_PER_NODE:-1}
    [[ $per_node =~ ^[1-9][0-9]*$ ]] && threads=$(((SLURM_CPUS_PER_TASK + per_node - 1) / per_node))
fi
count=$per_node
[[ $count =~ ^[1-9][0-9]*$ ]] || count=${SLURM_GPUS_ON_NODE:-1}
# torchrun would try a mistake four times, in every process.
python -m losh.commands.submit $((SLURM_NNODES * count)) "$@" || exit

# The nodes meet by files: torchrun's own store would listen on every network, without a password.
mkdir -p .dvc/tmp
LOSH_MEETING_FOLDER=$(mktemp -d "$PWD/.dvc/tmp/losh-$SLURM_JOB_ID-XXXXXX") || exit
export LOSH_MEETING_FOLDER
trap 'rm -rf "$LOSH_MEETING_FOLDER"' EXIT
# With torchrun's shared store, an agent that comes back waits for an address that the others gave
# in an earlier round, and all end after a minute (PyTorch 2.15).
export TORCH_DISABLE_SHARE_RDZV_TCP_STORE=1
export OMP_NUM_THREADS=${OMP_NUM_THREADS:-$threads}
# Since Slurm 22.05 srun does not take it over from sbatch, and a task would have one core.
export SRUN_CPUS_PER_TASK=$SLURM_CPUS_PER_TASK
# Where nodes have several networks: export NCCL_SOCKET_IFNAME and GLOO_SOCKET_IFNAME before.

saved() { grep -c "stopped by signal 15; the state is saved" "losh-$SLURM_JOB_ID.log" || true; }
preempted() { scontrol show job "$SLURM_JOB_ID" | grep -q "PreemptTime=[0-9]"; }
queue_again() {
    echo "losh: the job was told to stop. Tracebacks of torchrun above only report that signal."
    # scancel sends the same signal as the time limit, but a cancelled job is no longer RUNNING.
    if [ "$(squeue --noheader --jobs="$SLURM_JOB_ID" --format=%T)" = RUNNING ]; then
        echo "losh: the job queues again"
        scontrol requeue "$SLURM_JOB_ID" && exit 0
    fi
    echo "losh: the job ends. Submit it again to resume."
    exit 143
}
stop_and_queue_again() {
    trap '' TERM
    # To the steps, which save the state. Told itself, srun would kill them at once.
    scancel --signal=TERM "$SLURM_JOB_ID" 2>/dev/null # a cancelled job's steps have been told
    wait "$step"
    queue_again
}
before=$(saved 2>/dev/null)

srun --kill-on-bad-exit=1 torchrun \
    --nnodes="$SLURM_NNODES" \
    --nproc-per-node="$per_node" \
    --max-restarts=3 \
    --rdzv-backend=c10d \
    --rdzv-id="$SLURM_JOB_ID" \
    --rdzv-conf=store_type=file \
    --rdzv-endpoint="$LOSH_MEETING_FOLDER/agents" \
    "stages/$stage.py" "${@:2}" &
step=$!
trap stop_and_queue_again TERM
wait "$step"
code=$?
if [ "$code" -ne 0 ]; then
    # Where Slurm itself has told the steps to end, this shell only sees them go.
    if [ "$(saved 2>/dev/null)" != "$before" ] || preempted; then queue_again; fi
    exit "$code"
fi
[ -s .dvc/tmp/rwlock ] || rm -f .dvc/tmp/rwlock # a kill can leave it empty, which stops DVC
dvc commit -f "$stage${2:+@$2}"
