/** Checks and repairs the ext4 file system of a volume with e2fsck. It runs on the loop device, so every copy gets its changes. */
import { spawn } from 'node:child_process';
import { KontikiError } from '#src/base/errors.ts';
import type { FileSystemRepairResult } from '#src/volumes/records/messages.ts';
import { FILE_SYSTEM_COMMAND_MS, VOLUME_COMMAND_ENV } from '../commands.ts';

/** The bits of the exit code, from e2fsck(8). Any other bit means that e2fsck could not do its work. */
const CORRECTED = 1 | 2;
const UNCORRECTED = 4;
/** One repair can uncover further errors, so e2fsck runs until it finds none, at most this often. */
const RUNS_MAX = 4;
/** A badly damaged file system causes megabytes of output, of which the end is kept. */
const OUTPUT_CHARS_MAX = 16_384;
const READ_ERROR = /Error reading block \d+|Input\/output error/;

/**
 * @throws VOLUME_UNREADABLE if e2fsck could not read a block. With `-y` it would overwrite that block, which can cost all
 * files, and a snapshot that lacks the block cannot undo this.
 */
async function e2fsck(options: string[], device: string): Promise<{ code: number; output: string }> {
  const child = spawn('e2fsck', [...options, device], {
    stdio: ['ignore', 'pipe', 'pipe'],
    env: VOLUME_COMMAND_ENV,
    timeout: FILE_SYSTEM_COMMAND_MS,
    killSignal: 'SIGKILL',
  });
  let output = '';
  let readError: string | undefined;
  const append = (text: string): void => {
    readError ??= READ_ERROR.exec(output + text)?.[0];
    output = (output + text).slice(-OUTPUT_CHARS_MAX);
  };
  for (const stream of [child.stdout, child.stderr]) stream.setEncoding('utf8').on('data', append);
  const code = await new Promise<number | null>((resolve, reject) => child.on('error', reject).on('close', resolve));
  if (code === null) throw new KontikiError('VOLUME_COMMAND', `e2fsck was ended by ${child.signalCode}`, 'later');
  if (readError !== undefined)
    throw new KontikiError(
      'VOLUME_UNREADABLE',
      `a part of the file system cannot be read (${readError}), and a repair would overwrite it. ` +
        "Bring back the nodes that 'kontiki volume' shows as away; if no replica has the damaged blocks, restore a backup",
      'later',
    );
  // The device's name would mislead: it is detached afterwards, and may then belong to another volume.
  return { code, output: output.replaceAll(`${device}: `, '').replaceAll(device, 'the volume').trim() };
}

function firstLinesOf(output: string): string {
  const lines = output.split('\n').map((line) => line.trim());
  const findings = lines.filter((line) => line !== '' && !/RUN fsck MANUALLY|without -a or -p/.test(line));
  return findings.slice(0, 3).join(' ');
}

/**
 * Makes the repairs that are safe without an administrator.
 * @throws VOLUME_NEEDS_REPAIR with e2fsck's findings if others are needed, VOLUME_UNREADABLE, VOLUME_COMMAND.
 */
export async function checkExt4(device: string, { isForced }: { isForced: boolean }): Promise<void> {
  const { code, output } = await e2fsck(isForced ? ['-f', '-p'] : ['-p'], device);
  if ((code & ~CORRECTED) === 0) return;
  if (code === UNCORRECTED || /superblock/i.test(output))
    throw new KontikiError('VOLUME_NEEDS_REPAIR', firstLinesOf(output), 'later');
  throw new KontikiError('VOLUME_COMMAND', `e2fsck exited with code ${code}: ${firstLinesOf(output)}`, 'later');
}

/**
 * Checks all metadata without writing. A full check that may write creates `lost+found`, which volumes lack
 * (root-folder.ts): it reports that as a repair, and fails if no inode is free.
 * @throws VOLUME_UNREADABLE, VOLUME_COMMAND.
 */
export async function isExt4Sound(device: string): Promise<boolean> {
  const { code, output } = await e2fsck(['-f', '-n'], device);
  // Wrong totals of free blocks and inodes leave the exit code at 0.
  return code === 0 && !output.includes('Fix? no');
}

/** Makes all repairs, including those that drop damaged files. @throws VOLUME_UNREADABLE, before any such repair. */
export async function repairExt4(device: string): Promise<FileSystemRepairResult> {
  // These two runs destroy nothing. The first reads the journal, and the second all other metadata.
  const safe = await e2fsck(['-p'], device);
  if ((await isExt4Sound(device)) && safe.code === 0) return { outcome: 'clean', output: safe.output };
  let findings = (safe.code & CORRECTED) === 0 ? '' : safe.output;
  for (let run = 1; run <= RUNS_MAX; run += 1) {
    const { code, output } = await e2fsck(['-f', '-y'], device);
    if (code === 0) return findings === '' ? { outcome: 'clean', output } : { outcome: 'repaired', output: findings };
    findings = `${findings}\n${output}`.slice(-OUTPUT_CHARS_MAX).trim();
    if ((code & ~(CORRECTED | UNCORRECTED)) !== 0) break;
  }
  return { outcome: 'failed', output: findings };
}
