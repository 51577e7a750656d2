/**
 * Tests of shared volumes without a file system: their locks and the file server's responses. The tests on real mounts
 * are in shared-mounts.ts.
 */
import { setImmediate } from 'node:timers/promises';
import test from 'ava';
import fc from '#test/support/fast-check.ts';
import { ErrnoError } from '#src/base/ports/home-file-system.ts';
import { LOCK_RECLAIM_GRACE_MS } from '#src/volumes/shared/home-grace.ts';
import { FILE_SERVER_SESSION_TIMEOUT_MS, SharedVolumeFileServer } from '#src/volumes/shared/home.ts';
import { FileLockTable, LOCK_END_OF_FILE, type SharedFileLock } from '#src/volumes/shared/locks.ts';
import { createSimWorld } from '#src/sim/clock.ts';
import { createPrng, createSimRandom } from '#src/sim/random.ts';
import { SimFuseDevice } from '#src/search/worlds/volumes/shared/fuse-device.ts';
import { SharedVolumeMount } from '#src/volumes/shared/mount.ts';
import { SHARED_VOLUME_LIMITS, type SharedVolumeLimits } from '#src/volumes/shared/limits.ts';
import { FileLeaseTable } from '#src/volumes/shared/leases.ts';
import { OpenFilesAndLocks } from '#src/volumes/shared/open-state.ts';
import { SharedVolumeCache } from '#src/volumes/shared/cache.ts';
import {
  EARLY_ACK_FLAG_OFFSET,
  encodeInodeNumbers,
  encodeSharedVolumeFrame,
  FUSE_ATTR_BYTES,
  FUSE_IN_HEADER_BYTES,
  FUSE_LOCK_TYPE,
  FUSE_OP,
  FUSE_OUT_HEADER_BYTES,
  SHARED_VOLUME_CACHE_LEASE_MS,
  SHARED_VOLUME_ERRNO,
  SHARED_VOLUME_FRAME,
  WRITE_DELEGATION_FLAG_OFFSET,
} from '#src/volumes/shared/protocol.ts';
import { UnsyncedFileTracker } from '#src/volumes/shared/unsynced.ts';

// ── locks ─────────────────────────────────────────────────────────────────────────────────────

const BYTES = 8;
const step = fc.record({
  what: fc.constantFrom('take', 'take', 'take', 'free', 'wait', 'forget'),
  client: fc.constantFrom('n1', 'n2'),
  owner: fc.constantFrom('1', '2'),
  isExclusive: fc.boolean(),
  start: fc.nat(BYTES - 1),
  length: fc.nat(BYTES),
});

test('fcntl range locks behave like a model in which every byte has its own lock', async (t) => {
  await t.notThrowsAsync(
    fc.assert(
      fc.property(fc.array(step, { maxLength: 40 }), (steps) => {
        /** The model: for each byte, its lock holders and whether each holds it exclusively. */
        const model = Array.from({ length: BYTES }, () => new Map<string, boolean>());
        const waiting = new Map<string, SharedFileLock>();
        const give = ({ client, owner, start, end, isExclusive }: SharedFileLock): void => {
          for (let at = start; at <= Math.min(end, BYTES - 1); at += 1) model[at]!.set(client + owner, isExclusive);
        };
        const isFree = ({ client, owner, start, end, isExclusive }: SharedFileLock): boolean =>
          model
            .slice(start, Math.min(end, BYTES - 1) + 1)
            .every((byte) => [...byte].every(([who, isAlone]) => who === client + owner || !(isAlone || isExclusive)));
        const locks = new FileLockTable((ticket) => {
          const wish = waiting.get(ticket)!;
          if (!isFree(wish)) throw new Error(`${ticket} has got what somebody else has`);
          waiting.delete(ticket);
          give(wish);
        });
        steps.forEach(({ what, client, owner, isExclusive, start, length }, index) => {
          const end = start + length >= BYTES - 1 ? LOCK_END_OF_FILE : start + length;
          const lock: SharedFileLock = { client, owner, file: 1n, kind: 'fcntl', isExclusive, start, end, pid: 7 };
          const take = (): void => {
            const mayHave = isFree(lock);
            if (mayHave) give(lock);
            if (locks.take(lock) !== mayHave) throw new Error(`step ${index} is ${mayHave ? 'refused' : 'allowed'}`);
          };
          if (what === 'take') take();
          else if (what === 'wait' && !isFree(lock)) {
            waiting.set(String(index), lock);
            if (locks.wait(String(index), lock) === 'deadlock') waiting.delete(String(index));
          } else if (what === 'free') {
            for (let at = start; at <= Math.min(end, BYTES - 1); at += 1) model[at]!.delete(client + owner);
            locks.free(lock);
          } else if (what === 'forget') {
            for (const [ticket, wish] of waiting) if (wish.client === client) waiting.delete(ticket);
            for (const byte of model) for (const who of byte.keys()) if (who.startsWith(client)) byte.delete(who);
            locks.forget(client);
          }
          for (const wish of waiting.values())
            if (isFree(wish)) throw new Error(`after step ${index} somebody waits for what is free`);
        });
      }),
      { seed: 46, numRuns: 500 },
    ),
  );
});

test('FileLockTable reports a deadlock to a circular waiter, and releases a flock before its holder waits for another', (t) => {
  const granted: string[] = [];
  const locks = new FileLockTable((ticket) => granted.push(ticket));
  const lock = (
    client: string,
    file: bigint,
    kind: SharedFileLock['kind'] = 'fcntl',
    isExclusive = true,
  ): SharedFileLock => ({
    client,
    owner: '1',
    file,
    kind,
    isExclusive,
    start: 0,
    end: LOCK_END_OF_FILE,
    pid: 1,
  });
  t.true(locks.take(lock('n1', 1n)) && locks.take(lock('n2', 2n)));
  t.is(locks.wait('a', lock('n1', 2n)), 'waits');
  t.is(locks.wait('b', lock('n2', 1n)), 'deadlock');
  locks.free(lock('n2', 2n));
  t.deepEqual(granted, ['a']);
  t.true(locks.take(lock('n1', 3n, 'flock', false)) && locks.take(lock('n2', 3n, 'flock', false)));
  t.is(locks.wait('c', lock('n1', 3n, 'flock')), 'waits');
  t.is(locks.wait('d', lock('n2', 3n, 'flock')), 'taken');
  t.true(locks.take(lock('n1', 1n, 'flock')), 'the two kinds do not see each other');
});

// ── the file server ───────────────────────────────────────────────────────────────────────────

/**
 * Builds a file server whose fake files record the operations on them, with helpers that act as its client machines.
 */
function createHome(
  hasGrace = false,
  limits: SharedVolumeLimits = SHARED_VOLUME_LIMITS,
): {
  home: SharedVolumeFileServer;
  done: string[];
  ask: (client: string, unique: number, operation: number, body?: Buffer, nowMs?: number) => number[];
  hello: (client: string, session: string, more?: object) => object;
  /** Returns the kinds of frames that this client has received since the last request. */
  heard: (client: string) => number[];
  last: () => Buffer;
} {
  const done: string[] = [];
  const answers: { client: string; frame: Buffer }[] = [];
  const home = new SharedVolumeFileServer({
    files: {
      answer({ operation, unique }) {
        done.push(`${operation} ${unique}`);
        if (operation === FUSE_OP.STATFS) throw new ErrnoError(SHARED_VOLUME_ERRNO.EIO);
        return Buffer.alloc(200);
      },
      replay: () => undefined,
      commit: () => Promise.resolve(),
      forgetRequests: () => undefined,
      hasSessions: false,
      noteSessions: () => undefined,
      retain: (node, count) => done.push(`retain ${node} ${count}`),
      release: (node, count = 1) => done.push(`release ${node} ${count}`),
      child: () => undefined,
      attributes: () => Buffer.alloc(88),
      freeBytes: 2 ** 30,
    },
    mounted: 'm',
    hasGrace,
    nowMs: 0,
    limits,
    send: (client, bytes) => answers.push({ client, frame: bytes }),
  });
  return {
    home,
    done,
    heard: (client) => answers.filter((one) => one.client === client).map((one) => one.frame[0]!),
    last: () => answers.at(-1)!.frame,
    /** Sends a request, and returns the error numbers of all responses that it triggers. */
    ask(client, unique, operation, body = Buffer.alloc(48), nowMs = 0) {
      const request = Buffer.alloc(FUSE_IN_HEADER_BYTES);
      request.writeUInt32LE(operation, 4);
      request.writeBigUInt64LE(BigInt(unique), 8);
      request.writeBigUInt64LE(5n, 16);
      answers.length = 0;
      home.receive(client, encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.REQUEST, Buffer.concat([request, body])), nowMs);
      return answers
        .filter((one) => one.frame[0] === SHARED_VOLUME_FRAME.ANSWER || one.frame[0] === SHARED_VOLUME_FRAME.KNOWN)
        .map((one) => Math.abs(one.frame.readInt32LE(5)));
    },
    hello(client, session, more = {}) {
      answers.length = 0;
      home.receive(
        client,
        encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.HELLO, { session, open: [], locks: [], ...more }),
        0,
      );
      return JSON.parse(answers[0]!.frame.toString('utf8', 1)) as object;
    },
  };
}

/** Waits until the file server has seen the end of its commits, which take no time here. */
const committed = (): Promise<void> => setImmediate();

function lockOf(owner: number, type: number): Buffer {
  const body = Buffer.alloc(48);
  body.writeBigUInt64LE(BigInt(owner), 8);
  body.writeBigUInt64LE(2n ** 63n - 1n, 24);
  body.writeUInt32LE(type, 32);
  return body;
}

test('file server: a request that is resent after a broken link is not run twice, and a client that is gone loses its locks', async (t) => {
  const { home, done, ask, hello } = createHome();
  t.deepEqual(ask('n1', 2, FUSE_OP.MKDIR), [], 'it has to say hello first');
  hello('n1', 's');
  t.deepEqual(ask('n1', 2, FUSE_OP.MKDIR), [], 'the response waits for the commit');
  await committed();
  t.deepEqual(ask('n1', 4, FUSE_OP.OPEN), [0]);
  home.closed('n1', 0);
  hello('n1', 's', { pending: ['2', '4'] });
  t.deepEqual([...ask('n1', 2, FUSE_OP.MKDIR), ...ask('n1', 4, FUSE_OP.OPEN)], [0, 0]);
  t.deepEqual(done, [`${FUSE_OP.MKDIR} 2`, `${FUSE_OP.OPEN} 4`, 'retain 5 1', 'release 5 1'], 'the file stays open');
  t.deepEqual(ask('n1', 6, FUSE_OP.SETLK, lockOf(1, FUSE_LOCK_TYPE.EXCLUSIVE)), [0]);
  hello('n2', 'other');
  t.deepEqual(ask('n2', 2, FUSE_OP.SETLK, lockOf(1, FUSE_LOCK_TYPE.EXCLUSIVE)), [SHARED_VOLUME_ERRNO.EAGAIN]);
  home.closed('n1', 1000);
  home.tick(1000 + FILE_SERVER_SESSION_TIMEOUT_MS);
  t.deepEqual(ask('n2', 4, FUSE_OP.SETLK, lockOf(1, FUSE_LOCK_TYPE.EXCLUSIVE)), [SHARED_VOLUME_ERRNO.EAGAIN]);
  home.tick(1001 + FILE_SERVER_SESSION_TIMEOUT_MS);
  t.is(done.at(-1), 'release 5 1');
  t.deepEqual(ask('n2', 6, FUSE_OP.SETLK, lockOf(1, FUSE_LOCK_TYPE.EXCLUSIVE)), [0]);
  const lock = { owner: '1', node: '5', kind: 'fcntl', isExclusive: true, start: 0, pid: 1 };
  t.like(hello('n1', 's', { locks: [lock] }), { lost: ['5'] }, 'it hears that its lock is gone');
});

test('file server: after its session has timed out, a client repeats no change, and asks again for its locks', (t) => {
  const { home, done, ask, hello } = createHome();
  const lock = lockOf(1, FUSE_LOCK_TYPE.EXCLUSIVE);
  hello('n1', 's');
  hello('n2', 'other');
  t.deepEqual([...ask('n1', 2, FUSE_OP.WRITE), ...ask('n1', 4, FUSE_OP.OPEN)], [0, 0]);
  t.deepEqual(ask('n1', 6, FUSE_OP.SETLK, lock), [0]);
  home.closed('n1', 0);
  home.tick(1 + FILE_SERVER_SESSION_TIMEOUT_MS);
  t.deepEqual(ask('n2', 2, FUSE_OP.SETLK, lock), [0]);
  done.length = 0;
  hello('n1', 's', { pending: ['2', '4', '6'] });
  t.deepEqual([...ask('n1', 2, FUSE_OP.WRITE), ...ask('n1', 4, FUSE_OP.OPEN)], [0, 0]);
  t.deepEqual(done, ['retain 5 1'], 'the file is open again, and nothing was executed');
  t.deepEqual(ask('n1', 6, FUSE_OP.SETLK, lock), [SHARED_VOLUME_ERRNO.EAGAIN]);
});

test('file server: a successor restores earlier locks, and grants new ones only after the grace period for reclaiming them', (t) => {
  const { home, ask, hello } = createHome(true);
  hello('n2', 'b');
  t.deepEqual(ask('n2', 2, FUSE_OP.SETLK, lockOf(1, FUSE_LOCK_TYPE.EXCLUSIVE), 10), []);
  const lock = { owner: '1', node: '5', kind: 'fcntl', isExclusive: true, start: 0, pid: 1 };
  t.like(hello('n1', 'a', { locks: [lock], open: [{ node: '5', count: 2 }] }), { lost: [] });
  t.deepEqual(ask('n1', 2, FUSE_OP.SETLK, lockOf(1, FUSE_LOCK_TYPE.EXCLUSIVE), 20), [0], 'its own it may take again');
  home.tick(LOCK_RECLAIM_GRACE_MS);
  t.deepEqual(ask('n2', 2, FUSE_OP.SETLK, lockOf(1, FUSE_LOCK_TYPE.EXCLUSIVE), LOCK_RECLAIM_GRACE_MS), [
    SHARED_VOLUME_ERRNO.EAGAIN,
  ]);
  t.deepEqual(ask('n2', 4, FUSE_OP.SETLKW, lockOf(1, FUSE_LOCK_TYPE.EXCLUSIVE), LOCK_RECLAIM_GRACE_MS), []);
  t.deepEqual(
    ask('n1', 4, FUSE_OP.SETLK, lockOf(1, FUSE_LOCK_TYPE.NONE), LOCK_RECLAIM_GRACE_MS),
    [0, 0],
    'whoever waited has it now',
  );
});

test('file server: a change waits until other clients have released their cache leases, or those leases have expired', async (t) => {
  const { home, ask, hello, heard } = createHome();
  const recalled = (client: string): void =>
    home.receive(client, encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.RECALLED, encodeInodeNumbers([5n])), 0);
  for (const client of ['n1', 'n2']) hello(client, client, { remembers: true });
  t.deepEqual(ask('n1', 2, FUSE_OP.GETATTR), [0]);
  t.deepEqual(heard('n1'), [SHARED_VOLUME_FRAME.KNOWN]);
  t.deepEqual(ask('n2', 2, FUSE_OP.SETATTR), []);
  t.deepEqual(heard('n1'), [SHARED_VOLUME_FRAME.RECALL]);
  t.deepEqual(ask('n1', 4, FUSE_OP.GETATTR), [0]);
  t.deepEqual(heard('n1'), [SHARED_VOLUME_FRAME.ANSWER], 'what will change soon is not told for good');
  recalled('n1');
  await committed();
  t.deepEqual(heard('n2'), [SHARED_VOLUME_FRAME.KNOWN]);
  t.deepEqual(ask('n2', 4, FUSE_OP.FALLOCATE), [0], 'nobody else knows it');
  // n1 disappears without closing its session.
  home.tick(1000);
  t.deepEqual(ask('n1', 6, FUSE_OP.GETATTR), [0]);
  t.deepEqual(ask('n2', 6, FUSE_OP.FALLOCATE), []);
  home.tick(SHARED_VOLUME_CACHE_LEASE_MS);
  t.deepEqual(heard('n2'), []);
  home.tick(SHARED_VOLUME_CACHE_LEASE_MS + 1001);
  t.deepEqual(heard('n2').length, 1);
});

test('file server: a response grants no lease if its file has changed again while it waited for the commit', async (t) => {
  const { ask, hello, heard } = createHome();
  for (const client of ['n1', 'n2']) hello(client, client, { remembers: true });
  ask('n1', 2, FUSE_OP.SETATTR);
  ask('n2', 2, FUSE_OP.SETATTR);
  await committed();
  t.deepEqual([heard('n1'), heard('n2')], [[SHARED_VOLUME_FRAME.ANSWER], [SHARED_VOLUME_FRAME.KNOWN]]);
});

/** Returns the body of a WRITE from a client that is, or was, the only user of the file. */
function earlyWrite(): Buffer {
  const body = Buffer.alloc(48);
  body.writeUInt32LE(1, EARLY_ACK_FLAG_OFFSET);
  return body;
}

test('file server: a successor waits for writes to a file that was already closed before it lets other clients open the file', (t) => {
  const { home, done, ask, hello } = createHome(true);
  const trust = (client: string): void =>
    home.receive(client, encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.TRUST, Buffer.alloc(8)), 0);
  hello('n2', 'b', { remembers: true, others: ['n1'] });
  trust('n2');
  t.deepEqual(ask('n2', 2, FUSE_OP.OPEN), []);
  hello('n1', 'a', { remembers: true, others: ['n2'] });
  t.deepEqual(ask('n1', 2, FUSE_OP.WRITE, earlyWrite()), [0]);
  trust('n1');
  t.deepEqual(done, [`${FUSE_OP.WRITE} 2`, `${FUSE_OP.OPEN} 2`]);
  t.deepEqual(ask('n2', 4, FUSE_OP.GETATTR), [0]);
});

test('file server: delayed writes of a client that was unresponsive do not overwrite what others have written since', (t) => {
  const { home, done, ask, hello } = createHome(true);
  hello('n2', 'b', { others: ['n1', 'n3'] });
  t.deepEqual(ask('n2', 2, FUSE_OP.WRITE), []);
  home.tick(LOCK_RECLAIM_GRACE_MS);
  t.deepEqual(done, [`${FUSE_OP.WRITE} 2`], 'it does not wait for ever');
  hello('n1', 'a');
  t.deepEqual(ask('n1', 2, FUSE_OP.WRITE, earlyWrite(), LOCK_RECLAIM_GRACE_MS), [SHARED_VOLUME_ERRNO.ESTALE]);
  t.deepEqual(ask('n1', 4, FUSE_OP.WRITE, undefined, LOCK_RECLAIM_GRACE_MS), [0]);
  t.deepEqual(ask('n1', 6, FUSE_OP.WRITE, earlyWrite(), LOCK_RECLAIM_GRACE_MS), [0]);
});

test('file server: a disk error is reported only after a delay in which another file server could take over', (t) => {
  const { home, ask, hello, heard } = createHome();
  hello('n1', 'a');
  t.deepEqual(ask('n1', 2, FUSE_OP.STATFS), []);
  home.tick(2999);
  t.deepEqual(heard('n1'), []);
  home.tick(3000);
  t.deepEqual(heard('n1'), [SHARED_VOLUME_FRAME.ANSWER]);
});

test("file server: the lease of a file's only writer is recalled before another client may read the file", (t) => {
  const { home, ask, hello, heard, last } = createHome();
  for (const client of ['n1', 'n2']) hello(client, client, { remembers: true });
  const toWrite = Buffer.alloc(8);
  toWrite.writeUInt32LE(1, 0);
  ask('n1', 2, FUSE_OP.OPEN, toWrite);
  const isAlone = (): boolean => last().readUInt32LE(1 + FUSE_OUT_HEADER_BYTES + WRITE_DELEGATION_FLAG_OFFSET) === 1;
  t.true(isAlone());
  t.deepEqual(ask('n2', 2, FUSE_OP.READ), []);
  t.deepEqual(heard('n1'), [SHARED_VOLUME_FRAME.RECALL]);
  // The client's writes arrive on the link before its confirmation of the recall.
  t.deepEqual(ask('n1', 4, FUSE_OP.WRITE), [0]);
  home.receive('n1', encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.RECALLED, encodeInodeNumbers([5n])), 0);
  t.is(heard('n2').length, 1);
  hello('n1', 'n1', { remembers: true });
  ask('n1', 2, FUSE_OP.OPEN, toWrite);
  t.false(isAlone(), 'an answer that is repeated does not say so again');
});

// ── leases and client state ───────────────────────────────────────────────────────────────────

test('FileLeaseTable: two requests that wait for one file share a recall, so no late confirmation ends a newer lease', (t) => {
  const recalls: string[] = [];
  const leases = new FileLeaseTable((client) => recalls.push(client));
  leases.begin('n1', 0);
  leases.grant('n1', [5n]);
  for (const client of ['n2', 'n3']) t.true(leases.waits(client, [5n], [], () => undefined));
  t.deepEqual(recalls, ['n1']);
  leases.confirmed('n1', [5n]);
  leases.tick(1000);
  t.true(leases.grant('n1', [5n]));
  leases.confirmed('n1', [5n]);
  t.true(
    leases.waits('n2', [5n], [], () => undefined),
    'n1 still has its new lease',
  );
});

test('file server: a successor also waits for the writes of a client that reconnected before another client reported it as connected', (t) => {
  const { home, ask, hello } = createHome(true);
  const renew = (client: string): void =>
    home.receive(client, encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.TRUST, Buffer.alloc(8)), 0);
  hello('n1', 's', { remembers: true });
  hello('n2', 'other', { remembers: true, others: ['n1'] });
  renew('n2');
  t.deepEqual(ask('n2', 2, FUSE_OP.OPEN), []);
  renew('n1');
  t.deepEqual(ask('n2', 2, FUSE_OP.OPEN), [0]);
});

test('file server: a client that takes its lock again during the grace period does not make later clients lose their locks', (t) => {
  const { ask, hello } = createHome(true);
  const lock = { owner: '1', node: '5', kind: 'fcntl', isExclusive: false, start: 0, pid: 1 };
  hello('n1', 's', { locks: [lock] });
  t.deepEqual(ask('n1', 2, FUSE_OP.SETLK, lockOf(1, FUSE_LOCK_TYPE.SHARED)), [0]);
  t.like(hello('n2', 'other', { locks: [{ ...lock, kind: 'flock', isExclusive: true }] }), { lost: [] });
});

test("a shared volume's client records a lock that is granted before the response to the lock downgrade that made it possible", (t) => {
  const held = new OpenFilesAndLocks();
  held.locked(5n, lockOf(1, FUSE_LOCK_TYPE.EXCLUSIVE));
  held.locked(5n, lockOf(2, FUSE_LOCK_TYPE.SHARED));
  held.locked(5n, lockOf(1, FUSE_LOCK_TYPE.SHARED));
  t.deepEqual(held.all.locks.map(({ owner }) => owner).toSorted(), ['1', '2']);
});

test("a shared volume's mount that has abandoned its link keeps looking for a file server when a late welcome frame arrives", (t) => {
  const clock = createSimWorld().clock();
  const device = new SimFuseDevice({
    forget: () => undefined,
    forgetNames: () => true,
    refused: (message) => t.fail(message),
  });
  const random = createSimRandom(createPrng(1));
  const mount = new SharedVolumeMount({
    connection: device.connection(clock, 9),
    clock,
    random,
    ended: () => undefined,
  });
  const welcome = encodeSharedVolumeFrame(SHARED_VOLUME_FRAME.WELCOME, { mounted: 'm', lost: [] });
  mount.connect(() => undefined);
  mount.disconnect(0);
  mount.receive(welcome, 0);
  t.false(mount.hasHome);
  mount.connect(() => undefined);
  mount.receive(welcome, 0);
  t.true(mount.hasHome);
});

test("file server: above the lease limit, a lease's recall is sent after the response that grants it", (t) => {
  const { ask, hello, heard } = createHome(false, { ...SHARED_VOLUME_LIMITS, leases: 0 });
  hello('n1', 's', { remembers: true });
  ask('n1', 2, FUSE_OP.GETATTR);
  t.deepEqual(heard('n1'), [SHARED_VOLUME_FRAME.KNOWN, SHARED_VOLUME_FRAME.RECALL]);
});

test('many changed files are synced together, and a file changed during that sync reports EIO once when its file server is lost', (t) => {
  const unsynced = new UnsyncedFileTracker();
  for (let node = 1n; !unsynced.isFull; node += 1n) unsynced.changed(node);
  unsynced.begin(100n);
  t.false(unsynced.isFull);
  unsynced.changed(1n);
  unsynced.end(100n, true);
  t.deepEqual(unsynced.all, [1n]);
  unsynced.begin(102n, 1n);
  unsynced.end(102n, false);
  unsynced.loseAll();
  t.deepEqual(
    [unsynced.takeLost(1n), unsynced.takeLost(1n), unsynced.takeLost(2n)],
    [SHARED_VOLUME_ERRNO.EIO, undefined, undefined],
  );
});

test("a shared volume's background sync is due five seconds after a change, never overlaps another, and pauses as long as a slow sync took", (t) => {
  const unsynced = new UnsyncedFileTracker();
  const isDue = (nowMs: number): boolean => {
    unsynced.nowMs = nowMs;
    return unsynced.isDue;
  };
  t.false(isDue(60_000), 'nothing was changed');
  unsynced.changed(1n);
  t.false(isDue(64_000));
  unsynced.changed(1n);
  unsynced.changed(2n);
  t.true(isDue(65_000));
  unsynced.begin(100n, 1n);
  unsynced.end(100n, true);
  t.false(isDue(68_999), 'a program has synced the oldest');
  t.true(isDue(69_000));
  unsynced.begin(102n);
  unsynced.changed(3n);
  t.false(isDue(99_000), 'one is under way');
  unsynced.end(102n, true);
  t.false(isDue(128_999), 'it took 30 s');
  t.true(isDue(129_000));
  unsynced.begin(104n);
  unsynced.end(104n, true);
  t.false(isDue(1_000_000), 'all is synced');
});

const FOLDER = 2n;
const FILES = 2000;
const ATTRIBUTES_OF_A_FILE = Buffer.alloc(FUSE_ATTR_BYTES);
ATTRIBUTES_OF_A_FILE.writeBigUInt64LE(4n, 8);
ATTRIBUTES_OF_A_FILE.writeUInt32LE(0o100644, 60);
/** Returns the handle of a file: the generation in the upper 32 bits and the inode number in the lower. */
const handleOf = (index: number): bigint => (BigInt((index * 7919) % FILES) << 32n) | BigInt(100 + index);
/** The files in the order in which ext4 lists them, which looks random to a program. */
const listed = Array.from({ length: FILES }, (_, index) => (index * 1237) % FILES);

for (const [order, indexes] of [
  ['it is listed', listed],
  ['its files are named', listed.toSorted((a, b) => (`${a}` < `${b}` ? -1 : 1))],
  ['its files were made', listed.toSorted((a, b) => a - b)],
] as const)
  test(`prefetching caches over 90% of a large folder's files for a program that reads them in the order in which ${order}`, (t) => {
    const memory = new SharedVolumeCache();
    for (const index of listed) {
      memory.learnName(FOLDER, `${index}`, handleOf(index));
      memory.learn(handleOf(index), ATTRIBUTES_OF_A_FILE, FOLDER);
    }
    const read = new Set<bigint>();
    let found = 0;
    for (const index of indexes) {
      const node = handleOf(index);
      const next = memory.opened(node, (other) => read.has(other));
      for (const one of next?.found ?? []) memory.learnContent(one, Buffer.from('text'));
      if (next !== undefined) memory.brought(FOLDER, next.found.length);
      if (memory.content(node) !== undefined) found += 1;
      memory.dropContent(node);
      read.add(node);
    }
    t.true(found > FILES * 0.9, `${found} of ${FILES} were here`);
  });
