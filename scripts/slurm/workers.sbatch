#!/bin/bash
# Workers that prepare data, for the scheduler that LOSH_CLUSTER names (docs/cluster.md).
#
#     LOSH_CLUSTER=tls://HOST:8786 sbatch scripts/slurm/workers.sbatch
#     LOSH_CLUSTER=tls://HOST:8786 sbatch --gpus-per-task=1 scripts/slurm/workers.sbatch
#
# Eight jobs of four cores: each begins where there is room, and is lost or queued again alone.
# Whole nodes: --array=1-NODES --cpus-per-task=CORES.
#SBATCH --job-name=losh-workers
#SBATCH --array=1-8
#SBATCH --ntasks=1
#SBATCH --cpus-per-task=4
#SBATCH --mem-per-cpu=3G
#SBATCH --time=12:00:00
#SBATCH --output=losh-workers-%A.log
#SBATCH --open-mode=append
#SBATCH --requeue

set -u
cd "${SLURM_SUBMIT_DIR:?submit it with sbatch, from the repository}"
# A job keeps the environment that was active when it was submitted.
if [ -z "${VIRTUAL_ENV:-}" ] && [ "${CONDA_DEFAULT_ENV:-base}" = base ] && ! command -v losh >/dev/null; then
    [ -f .venv/bin/activate ] && source .venv/bin/activate
fi
export DASK_CONFIG=${DASK_CONFIG:-$PWD/tmp/cluster/dask.yaml}
[ -f tmp/cluster/openssl.cnf ] && export OPENSSL_CONF=$PWD/tmp/cluster/openssl.cnf
export PYTHONPATH=$PWD/src${PYTHONPATH:+:$PYTHONPATH} OMP_NUM_THREADS=1
# A worker for each core; one with all the cores where the job has a GPU, for that GPU's videos.
workers=(--nworkers "$SLURM_CPUS_PER_TASK")
if [ -n "${SLURM_GPUS_PER_TASK:-}" ]; then
    workers=(--nworkers 1 --resources "GPU=1")
    OMP_NUM_THREADS=$SLURM_CPUS_PER_TASK
fi

# Without --host a worker listens on every network of its node.
exec dask worker "${LOSH_CLUSTER:?set it to tls://HOST:8786}" \
    "${workers[@]}" --nthreads 1 --host "$(hostname)" --dashboard-address 127.0.0.1:0 \
    --local-directory "${TMPDIR:-/tmp}"
