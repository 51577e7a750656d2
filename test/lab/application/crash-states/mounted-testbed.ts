/**
 * A testbed with the real recorder, the real kernel and real commands, but without a cluster: a state costs one mount.
 * It suits stores that are a command. Those have no recovery to wait for, so a sleep only moves the clock.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { DivertedDisksRequest } from '#src/base/crash-states.ts';
import { ClientShell, shellOnMachine } from '#src/lab/real/application/client-shell.ts';
import { BlockFile } from '#src/lab/real/application/crash-states/block-file.ts';
import { unrefClock } from '#src/drivers/clock.ts';
import { type RecordedDiskEvent, ZERO_BLOCK } from '#src/lab/application/crash-states/record.ts';
import type { CrashTestbed } from '#src/lab/application/crash-states/testbed.ts';
import type { ApplicationExperiment } from '#src/lab/application/experiment.ts';
import { runVolumeCommand, VOLUME_COMMAND_ENV } from '#src/volumes/process/commands.ts';
import { DivertedDisks } from '#src/volumes/process/crash-states/diverted-disks.ts';
import { attach, cleanUp, format, mountFuse, unmountUnused } from '#src/volumes/process/devices/device.ts';
import { FuseFile, type FuseFileRequestHandler, openFuse } from '#src/volumes/process/devices/fuse.ts';

const BYTES = 32 * 1024 * 1024;
const SLEEP_MS = 3000;

export async function withMountedTestbed<T>(
  { client, variants }: ApplicationExperiment,
  work: (testbed: CrashTestbed) => Promise<T>,
): Promise<T> {
  const folder = mkdtempSync(join(tmpdir(), 'kontiki-catalogue-'));
  const fuse = join(folder, 'fuse');
  const data = join(folder, 'data');
  const store = new BlockFile();
  const disks = new DivertedDisks({ clock: unrefClock, isServed: () => false });
  const ask = async (request: DivertedDisksRequest): Promise<void> => void (await disks.answer(request));
  const shells = Array.from(
    { length: client.count },
    () => new ClientShell(shellOnMachine({ cwd: folder, env: VOLUME_COMMAND_ENV })),
  );
  const descriptor = openFuse();
  await mountFuse(descriptor, fuse);
  const requests = {} as FuseFileRequestHandler;
  const file = new FuseFile(descriptor, BYTES, requests);
  let device: string | undefined;
  let sleptMs = 0;
  const testbed: CrashTestbed = {
    store,
    nowMs: () => performance.now() + sleptMs,
    sleep: (ms) => Promise.resolve(void (sleptMs += ms > 0 ? SLEEP_MS : 0)),
    podsOf: () => Promise.resolve([{ name: 'store', namespace: 'default', isReady: true, containerIds: [] }]),
    notes: () => Promise.resolve([]),
    firstLogLines: () => Promise.resolve([]),
    instrumentFailure: () => Promise.resolve(undefined),
    open: () => Promise.resolve({ pods: ['default/store'], claims: ['data'], notReached: [] }),
    progress: () => Promise.resolve({ hasRun: true, isReady: true, exits: 0 }),
    failRequest: (after) => ask({ type: 'fail', after }),
    hold: (holds) => ask({ type: 'hold', ...holds }),
    writeBack: () => ask({ type: 'writeBack' }),
    async start([image], record) {
      await unmountUnused(data);
      await ask({ type: 'divert', volumes: ['data'] });
      await ask({ type: 'reset', record });
      await ask({
        type: 'load',
        blocks: [...image!].map(([block, id]) => ({ disk: 0, block, data: store.get(id).toBase64() })),
      });
      const disk = disks.divert({ id: 'data', requests, file })!;
      const loop = (device ??= await attach(fuse));
      await disk.formatIfBlank(BYTES, () => format(loop, 'ext4'));
      await runVolumeCommand('mount', [
        '-t',
        'ext4',
        '-o',
        ['X-mount.mkdir', ...disk.mountFlagsOf('ext4')].join(),
        loop,
        data,
      ]);
      disk.noteMount(data);
      await ask({ type: 'prepare' });
    },
    async take() {
      for (const events: RecordedDiskEvent[] = []; ;) {
        const taken = (await disks.answer({ type: 'take' }))!;
        for (const one of taken.events)
          events.push(
            one.type === 'write'
              ? { ...one, id: one.data ? store.put(Buffer.from(one.data, 'base64')) : ZERO_BLOCK }
              : one,
          );
        if (taken.left === 0) return { events, failed: taken.failed };
      }
    },
    run: (command, { n, timeoutMs, client: number = 0 }) =>
      shells[Math.max(0, number - 1)]!.run(`cd data || exit\n${client[command]}`, {
        variables: { ...variants[0]!.values, N: String(n) },
        timeoutMs,
      }),
  };
  try {
    await file.serve();
    return await work(testbed);
  } finally {
    for (const shell of shells) shell.close();
    await cleanUp(fuse);
    file.close();
    store.close();
    rmSync(folder, { recursive: true, force: true });
  }
}
