/**
 * The wget of kontiki/demo. The wget of some busybox builds, including Debian's, crashes when given a timeout (-T), and
 * their shell runs it without consulting PATH. For these builds the image has a wrapper script that applies the
 * timeout, and a patched shell whose built-in wget is renamed, so that it finds the script.
 */
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import type { TarEntry } from './tar.ts';

const TIMEOUT_MS = 5000;
/**
 * The new name of busybox's built-in wget. It sorts in the same position as `wget`, which the shell relies on, and no
 * user will type it.
 */
const HIDDEN = 'wge~';

/**
 * The wrapper script. Its timeout applies to the whole download, and it reports a timeout with the same message as
 * busybox.
 */
export const WGET_SCRIPT = `#!/bin/sh
limit=0 left=$#
while [ $left -gt 0 ]; do
  word=$1 left=$((left - 1))
  shift
  case $word in
    --timeout=*) limit=\${word#*=} ;;
    --timeout | -T* | -[cqS]T*)
      flags=\${word%%T*} limit=\${word#*T}
      case $flags in -[cqS]) set -- "$@" "$flags" ;; --*) limit= ;; esac
      [ -n "$limit" ] || { limit=$1 left=$((left - 1)); shift; }
      ;;
    *) set -- "$@" "$word" ;;
  esac
done
[ "$limit" = 0 ] && exec /bin/busybox wget "$@"
timeout "$limit" /bin/busybox wget "$@"
code=$?
[ $code -eq 143 ] || exit $code
echo 'wget: download timed out' >&2
exit 1
`;

/** The files that replace the links to busybox. `names` lists the applets of busybox, in its own order. */
export function wgetTarEntries(busybox: string, names: readonly string[]): TarEntry[] {
  if (!names.includes('wget') || !names.includes('timeout')) return [];
  const { stdout, stderr } = spawnSync(busybox, ['wget', '--help'], { encoding: 'utf8', timeout: TIMEOUT_MS });
  if (`${stdout}${stderr}`.includes('-T SEC')) return [];
  const shell = withoutWget(readFileSync(busybox), names);
  return [
    { path: 'bin/wget', type: 'file', content: Buffer.from(WGET_SCRIPT), mode: 0o755 },
    ...(shell ? [{ path: 'bin/sh', type: 'file' as const, content: shell, mode: 0o755 }] : []),
  ];
}

function withoutWget(program: Buffer, names: readonly string[]): Buffer | undefined {
  const at = names.indexOf('wget');
  const place = program.indexOf(`\0${names.slice(at - 1, at + 2).join('\0')}\0`);
  if (place < 0) return undefined;
  program.write(HIDDEN, program.indexOf('\0wget\0', place) + 1, 'latin1');
  return program;
}
