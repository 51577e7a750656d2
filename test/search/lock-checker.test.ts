/** Tests that the checker of shared volumes excuses two holders of a lock only where docs/reference/shared-volumes.md does. */
import test from 'ava';
import type { SharedVolumeCallChecker } from '#src/search/worlds/volumes/shared/call-checker.ts';
import type {
  FileServerIncarnation,
  RecordedSyscall,
  SharedMountClient,
} from '#src/search/worlds/volumes/shared/calls.ts';
import { SharedVolumeLockChecker } from '#src/search/worlds/volumes/shared/lock-checker.ts';
import type { FaultTimeline } from '#src/search/worlds/volumes/shared/trouble.ts';

/**
 * Plays a file server with a planted bug: it renews the lock of a node that was away, although another node has it now.
 * Returns what the checker reports.
 */
function renewTakenLock({ isHomeLost }: { isHomeLost: boolean }): string[] {
  let nowMs = 0;
  const found: string[] = [];
  const homes: FileServerIncarnation[] = [];
  const [a, b] = ['a', 'b'].map(
    (node) => ({ node, welcomes: [], hasEnded: false }) as unknown as SharedMountClient,
  ) as [SharedMountClient, SharedMountClient];
  const startHome = (): void => {
    const mount = { mountedMs: nowMs, replacedMs: Infinity } as FileServerIncarnation['mount'];
    homes.push({ mount, startedMs: nowMs, endedMs: Infinity, isKilled: false, heardMs: new Map() });
    for (const { welcomes } of [a, b]) welcomes.push({ atMs: nowMs, mount });
  };
  const checker = new SharedVolumeLockChecker({
    calls: { homes } as SharedVolumeCallChecker,
    trouble: {} as FaultTimeline,
    nowMs: () => nowMs,
    report: (_kind, message) => void found.push(message),
  });
  const hear = (...clients: SharedMountClient[]): void => {
    for (const { node } of clients) homes.at(-1)!.heardMs.set(node, nowMs);
  };
  const grant = (client: SharedMountClient): void => {
    const call = { client, intent: { what: 'lock' }, startMs: nowMs, endMs: nowMs } as RecordedSyscall;
    checker.asked(call, { client, owner: 1n, node: 2n, kind: 'fcntl', first: 0, last: 0, isExclusive: true })(
      'granted',
    );
  };
  startHome();
  hear(a, b);
  grant(a);
  nowMs += 40_000;
  hear(b);
  grant(b);
  nowMs += 3_600_000;
  if (isHomeLost) {
    homes[0]!.endedMs = nowMs;
    startHome();
  }
  hear(a, b);
  grant(a);
  return found;
}

test('a home that renews a lock which it has given to another node is found', (t) => {
  t.regex(renewTakenLock({ isHomeLost: false }).join('\n'), /is granted while .* holds byte 0/);
});

test('the next home may renew a lock of which only the lost home knew that it was given away', (t) => {
  t.deepEqual(renewTakenLock({ isHomeLost: true }), []);
});
