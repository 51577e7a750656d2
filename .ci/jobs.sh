# Sourced by .ci/run: starts programs so that all of them end with the script, however it ends.
# The script defines `clean_up`, which runs after they have ended.

# Starts a command in the background, in a process group of its own. $! is its pid.
start() {
  set -m
  "$@" </dev/null &
  set +m
}

# Runs a command to its end. A signal interrupts `wait`, whereas bash would first let a foreground command finish.
run() {
  start "$@"
  wait "$!"
}

# Ends a process group, and kills it if that takes more than 30 s.
end_group() {
  kill -- "-$1" 2>/dev/null
  for _ in $(seq 300); do kill -0 -- "-$1" 2>/dev/null || return 0; sleep 0.1; done
  kill -9 -- "-$1" 2>/dev/null
}

# A further signal must not interrupt the clean-up.
ignore_signals() { trap '' HUP INT TERM PIPE; }

finish() {
  ignore_signals
  # The newest first, since the tests need the engine to remove their containers.
  for job in $(jobs -pr | tac); do end_group "$job"; done
  clean_up
}

trap finish EXIT
trap 'ignore_signals; exit 129' HUP
trap 'ignore_signals; exit 130' INT
trap 'ignore_signals; exit 143' TERM
