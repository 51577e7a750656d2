/** Unmounts what storage drivers have mounted below a folder, once both the drivers and their Pods are gone. */
import { execFile } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { promisify } from 'node:util';

const UNMOUNT_MS = 30_000;

/** Unmounts everything below a folder, innermost first. All mounts are tried, and then the first failure is thrown. */
export async function unmountBelow(folder: string): Promise<void> {
  const text = await readFile('/proc/self/mountinfo', 'utf8').catch(() => ''); // The file is missing on systems other than Linux, where nothing is mounted.
  const own = parseMountsBelow(folder, text);
  let failure: unknown;
  for (const path of own)
    await promisify(execFile)('umount', ['--', path], { timeout: UNMOUNT_MS }).catch((error: unknown) => {
      failure ??= error;
    });
  if (failure !== undefined) throw failure;
}

/**
 * The mount points below a folder, parsed from `/proc/self/mountinfo`, in which spaces are written as octal escapes.
 */
export function parseMountsBelow(folder: string, mountinfo: string): string[] {
  return mountinfo
    .split('\n')
    .map((line) =>
      (line.split(' ')[4] ?? '').replaceAll(/\\(\d{3})/g, (_, code: string) => String.fromCharCode(parseInt(code, 8))),
    )
    .filter((path) => path.startsWith(`${folder}/`))
    .toReversed();
}
