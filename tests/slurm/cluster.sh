#!/bin/bash
# Slurm with the hosts head, n1 and n2, each with a network of its own. Run as root, in an empty
# folder, as the first process of new namespaces:
#
#     unshare --pid --fork --kill-child --mount-proc --net --uts bash cluster.sh
#
# It prints "ready" and ends with its standard input. The kernel then ends all that ran in it.
set -euo pipefail
[ $$ = 1 ] || { echo "error: start it with unshare, as its first lines say" >&2; exit 1; }

mount -t tmpfs -o mode=755 tmpfs /run
mkdir /run/munge /run/slurm
printf '127.0.0.1 localhost\n10.77.0.10 head\n10.77.0.1 n1\n10.77.0.2 n2\n' > hosts
mount --bind hosts /etc/hosts
export SLURM_CONF=$PWD/slurm.conf
cat > slurm.conf <<END
ClusterName=test
SlurmctldHost=head
# A job that queues again waits for this long; by default two minutes.
AuthInfo=cred_expire=30
StateSaveLocation=/run/slurm
SlurmdSpoolDir=/run/slurm/%n
SlurmdPidFile=/run/slurm/%n.pid
SlurmctldLogFile=$PWD/head.log
SlurmdLogFile=$PWD/%n.log
MailProg=/bin/true
MessageTimeout=60
ProctrackType=proctrack/linuxproc
TaskPlugin=task/none
SelectType=select/cons_tres
SlurmdParameters=config_overrides
NodeName=n[1-2] CPUs=1 RealMemory=100000
PartitionName=all Nodes=ALL Default=YES
END

hostname head
ip link set lo up
ip link add bridge0 up type bridge
ip address add 10.77.0.10/24 dev bridge0
mungekey --keyfile=/run/munge/key
munged --key-file=/run/munge/key --log-file=/run/munge/log --seed-file=/run/munge/seed
slurmctld
for i in 1 2; do
    ip netns add n$i
    ip link add to-n$i master bridge0 up type veth peer eth0 netns n$i
    nsenter --net=/run/netns/n$i unshare --uts sh -ec "
        hostname n$i
        ip link set lo up
        ip address add 10.77.0.$i/24 dev eth0
        ip link set eth0 up
        slurmd"
done
echo ready
read -r || true
