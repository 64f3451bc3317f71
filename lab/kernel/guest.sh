#!/bin/bash
# What tools/user-mode-linux and tools/emulated share. Both run one command in a guest that sees the host's files.
#
# The guest's root is an overlay in its memory, so it cannot change the host. Two directories of the host are writable:
# the job's, at /job, which has the command, its output and its status; and build/guest, for results that should stay.
# The caller's kernel mounts these, and then runs /job/begin as process 1.
lab_kernel=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd -P)
results=${lab_kernel%/lab/kernel}/build/guest
job=$(mktemp -d)
trap 'rm -rf "$job"' EXIT
mkdir -p "$results"

# write_job MODULES SLOWDOWN TERMINAL COMMAND…. TERMINAL is the guest's device for an interactive command, or empty.
write_job() {
  local modules=$1 slowdown=$2
  terminal=$3
  shift 3
  {
    export -p
    echo "export LANG=C.UTF-8 OVNBRIDGE_LAB_SLOWDOWN=${OVNBRIDGE_LAB_SLOWDOWN:-$slowdown}"
    declare -p modules terminal
    printf 'cd %q\n' "$PWD"
    echo "set -- ${*@Q}"
  } > "$job/settings"
  cp "$lab_kernel/begin" "$job/begin"
}

# run_job MACHINE…: runs the guest, prints the command's output, and exits with its status.
run_job() {
  if [ -n "$terminal" ]; then
    setpriv --pdeathsig KILL "$@" || true
  else
    : > "$job/output"
    setpriv --pdeathsig KILL "$@" > "$job/console" 2>&1 < /dev/null &
    tail -n +1 --follow --sleep-interval=0.2 --pid=$! "$job/output"
    [ -e "$job/status" ] || tail -n 60 "$job/console"
  fi
  exit "$(cat "$job/status" 2> /dev/null || echo 1)"
}
