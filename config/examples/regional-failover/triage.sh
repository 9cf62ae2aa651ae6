#!/bin/sh
# Saves the state and the logs of the API's pods in the context $1, before a restart discards them. It changes nothing.
set -eu
context=$1
export KUBECONFIG=/etc/failoverd/kubeconfig
mkdir -p /var/lib/failoverd/triage
file="/var/lib/failoverd/triage/${FAILOVERD_RUN:-manual}.txt"
save() {
    echo "== $*"
    timeout 3 kubectl --context "$context" --namespace insights "$@" 2>&1 || true
}
{
    save logs -l app=insights --tail=100 --prefix --all-containers
    save get pods -l app=insights -o wide
    save get events --all-namespaces --sort-by=.lastTimestamp
    save get nodes
    save get --raw '/readyz?verbose'
} >"$file"
echo "saved in $file"
