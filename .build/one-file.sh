#!/bin/sh
# Kontiki @VERSION@ for Linux on @MACHINE@: a short script, and after it the program with its Node, compressed. The first start
# unpacks it once (KONTIKI_PROGRAM names another folder); later ones begin there at once.
set -eu
if [ "$(uname -sm)" != 'Linux @MACHINE@' ]; then
  echo "kontiki: this file is for Linux on @MACHINE@, and this is $(uname -sm)" >&2; exit 1
fi
if [ "$(id -u)" = 0 ]; then programs=/var/lib/kontiki-program; else programs="${XDG_CACHE_HOME:-${HOME:-/tmp}/.cache}/kontiki"; fi
programs="${KONTIKI_PROGRAM:-$programs}"
home="$programs/@HASH@"
if [ ! -x "$home/bin/node" ]; then
  mkdir -p "$programs"
  [ ! -t 2 ] || echo "kontiki: unpacking the program to $programs, once" >&2
  # What a start has left that was killed here: no other takes an hour.
  find "$programs" -maxdepth 1 -name '.new-*' -mmin +60 -exec rm -rf {} + 2>/dev/null || true
  new=$(mktemp -d "$programs/.new-XXXXXX")
  trap 'rm -rf "$new"' EXIT
  # A shell that a signal ends does without the line above.
  trap 'exit 130' HUP INT TERM
  sed '1,/^#### the program ####$/d' "$0" | tar -xzf - -C "$new" ||
    { echo "kontiki: could not unpack the program to $programs: the file is incomplete, or the disk is full" >&2; exit 1; }
  chmod 755 "$new"
  # The archive dates all folders alike, and the oldest are removed below.
  touch "$new"
  # On a file system that is mounted noexec, no file counts as executable.
  [ -x "$new/bin/node" ] ||
    { echo "kontiki: programs cannot run from $programs, which is mounted noexec; name a folder on another file system, as in 'sudo KONTIKI_PROGRAM=/opt/kontiki-program kontiki ...'" >&2; exit 1; }
  # A Debian without a compiler has no libatomic, which Node needs.
  if ! "$new/bin/node" --version >/dev/null 2>&1; then
    said=$(LD_LIBRARY_PATH="$new/lib${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}" "$new/bin/node" --version 2>&1) ||
      { echo "kontiki: this machine lacks what the program needs: $said" >&2; exit 1; }
    touch "$new/lib/is-needed"
  fi
  # Another start may have been quicker.
  mv -T "$new" "$home" 2>/dev/null || [ -x "$home/bin/node" ]
  trap - EXIT HUP INT TERM
  rm -rf "$new"
  # Two earlier releases stay, and those that a process still runs.
  for old in $(ls -dt "$programs"/[0-9a-f]* | tail -n +4); do
    ls -l /proc/[0-9]*/exe 2>/dev/null | grep -q "$old/" || rm -rf "$old"
  done
fi
[ ! -e "$home/lib/is-needed" ] || export LD_LIBRARY_PATH="$home/lib${LD_LIBRARY_PATH:+:$LD_LIBRARY_PATH}"
export KONTIKI_FILE="$0"
. "$home/app/start.sh"
#### the program ####
