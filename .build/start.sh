# Starts the unpacked program in "$home" in place of this shell. A node gets the settings that keep its memory small
# (src/local/processes.ts). A unit starts agents by 'server', too: their file of settings says what they are (src/local/bundles.ts).
role="${1:-}"
if [ "$role" = server ]; then
  before=
  for word in "$@"; do
    [ "$before" != --config ] || word="--config=$word"
    case "$word" in --config=*)
      if [ -f "${word#*=}" ] && grep -Eqs "^role: +[\"']?agent[\"']? *(#.*)?$" "${word#*=}"; then role=agent; fi ;;
    esac
    before="$word"
  done
fi
if [ "$role" = server ] || [ "$role" = agent ]; then
  export MALLOC_MMAP_THRESHOLD_=131072 MALLOC_TRIM_THRESHOLD_=262144 MALLOC_ARENA_MAX=2
fi
case "$role" in
  server) exec "$home/bin/node" --min-semi-space-size=8 --max-semi-space-size=8 --initial-old-space-size=96 "$home/app/src/main.js" "$@" ;;
  agent) exec "$home/bin/node" --min-semi-space-size=1 --max-semi-space-size=2 --v8-pool-size=1 "$home/app/src/main.js" "$@" ;;
esac
exec "$home/bin/node" "$home/app/src/main.js" "$@"
