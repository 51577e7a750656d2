/** Volumes that several nodes use at once: their locks, and the home's answers, without a file system. shared-mounts.ts has real mounts. */
import test from 'ava';
import fc from '#test/support/fast-check.ts';
import { FileError } from '#src/base/ports/home-file-system.ts';
import { GRACE_MS, Home, SESSION_MS } from '#src/volumes/shared/home.ts';
import { END, LockTable, type Lock } from '#src/volumes/shared/locks.ts';
import { createWorld } from '#src/lab/sim/clock.ts';
import { createPrng, createSimRandom } from '#src/lab/sim/random.ts';
import { FuseDevice } from '#src/lab/sim/volumes/shared/fuse-device.ts';
import { SharedMount } from '#src/volumes/shared/mount.ts';
import { LIMITS, type Limits } from '#src/volumes/shared/limits.ts';
import { Leases } from '#src/volumes/shared/leases.ts';
import { OpenState } from '#src/volumes/shared/open-state.ts';
import { Cache } from '#src/volumes/shared/cache.ts';
import {
  ALONE_AT,
  ATTRIBUTES,
  bytesOf,
  EARLY_AT,
  ERRNO,
  FRAME,
  frame,
  IN_HEAD,
  LOCK,
  OP,
  OUT_HEAD,
  TRUST_MS,
} from '#src/volumes/shared/protocol.ts';
import { Unsynced } from '#src/volumes/shared/unsynced.ts';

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

test('locks of fcntl: each byte has its owners, as if every byte had a lock of its own', (t) => {
  fc.assert(
    fc.property(fc.array(step, { maxLength: 40 }), (steps) => {
      /** By byte: who has it, and whether alone. */
      const model = Array.from({ length: BYTES }, () => new Map<string, boolean>());
      const waiting = new Map<string, Lock>();
      const give = ({ client, owner, start, end, isExclusive }: Lock): void => {
        for (let at = start; at <= Math.min(end, BYTES - 1); at += 1) model[at]!.set(client + owner, isExclusive);
      };
      const isFree = ({ client, owner, start, end, isExclusive }: Lock): boolean =>
        model
          .slice(start, Math.min(end, BYTES - 1) + 1)
          .every((byte) => [...byte].every(([who, isAlone]) => who === client + owner || !(isAlone || isExclusive)));
      const locks = new LockTable((ticket) => {
        const wish = waiting.get(ticket)!;
        if (!isFree(wish)) throw new Error(`${ticket} has got what somebody else has`);
        waiting.delete(ticket);
        give(wish);
      });
      steps.forEach(({ what, client, owner, isExclusive, start, length }, index) => {
        const end = start + length >= BYTES - 1 ? END : start + length;
        const lock: Lock = { client, owner, file: 1n, kind: 'fcntl', isExclusive, start, end, pid: 7 };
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
  );
  t.pass();
});

test('locks: who would wait for somebody who waits for it hears of the deadlock; a flock is given back before another is waited for', (t) => {
  const granted: string[] = [];
  const locks = new LockTable((ticket) => granted.push(ticket));
  const lock = (client: string, file: bigint, kind: Lock['kind'] = 'fcntl', isExclusive = true): Lock => ({
    client,
    owner: '1',
    file,
    kind,
    isExclusive,
    start: 0,
    end: END,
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

// ── the home ──────────────────────────────────────────────────────────────────────────────────

/** A home whose files note what they are asked, with the machines that talk to it. */
function createHome(
  hasGrace = false,
  limits: Limits = LIMITS,
): {
  home: Home;
  done: string[];
  ask: (client: string, unique: number, operation: number, body?: Buffer, nowMs?: number) => number[];
  hello: (client: string, session: string, more?: object) => object;
  /** The kinds of frames that this machine got since the last question. */
  heard: (client: string) => number[];
  last: () => Buffer;
} {
  const done: string[] = [];
  const answers: { client: string; frame: Buffer }[] = [];
  const home = new Home({
    files: {
      answer({ operation, unique }) {
        done.push(`${operation} ${unique}`);
        if (operation === OP.STATFS) throw new FileError(ERRNO.EIO);
        return Buffer.alloc(200);
      },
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
    /** Returns the error numbers that are answered meanwhile. */
    ask(client, unique, operation, body = Buffer.alloc(48), nowMs = 0) {
      const request = Buffer.alloc(IN_HEAD);
      request.writeUInt32LE(operation, 4);
      request.writeBigUInt64LE(BigInt(unique), 8);
      request.writeBigUInt64LE(5n, 16);
      answers.length = 0;
      home.receive(client, frame(FRAME.REQUEST, Buffer.concat([request, body])), nowMs);
      return answers
        .filter((one) => one.frame[0] === FRAME.ANSWER || one.frame[0] === FRAME.KNOWN)
        .map((one) => Math.abs(one.frame.readInt32LE(5)));
    },
    hello(client, session, more = {}) {
      answers.length = 0;
      home.receive(client, frame(FRAME.HELLO, { session, open: [], locks: [], ...more }), 0);
      return JSON.parse(answers[0]!.frame.toString('utf8', 1)) as object;
    },
  };
}

function lockOf(owner: number, type: number): Buffer {
  const body = Buffer.alloc(48);
  body.writeBigUInt64LE(BigInt(owner), 8);
  body.writeBigUInt64LE(2n ** 63n - 1n, 24);
  body.writeUInt32LE(type, 32);
  return body;
}

test('home: what was done before a link broke is not done again, and a machine that is gone loses what it had', (t) => {
  const { home, done, ask, hello } = createHome();
  t.deepEqual(ask('n1', 2, OP.MKDIR), [], 'it has to say hello first');
  hello('n1', 's');
  t.deepEqual(ask('n1', 2, OP.MKDIR), [0]);
  t.deepEqual(ask('n1', 4, OP.OPEN), [0]);
  home.closed('n1', 0);
  hello('n1', 's', { pending: ['2', '4'] });
  t.deepEqual([...ask('n1', 2, OP.MKDIR), ...ask('n1', 4, OP.OPEN)], [0, 0]);
  t.deepEqual(done, [`${OP.MKDIR} 2`, `${OP.OPEN} 4`, 'retain 5 1', 'release 5 1'], 'the file stays open');
  t.deepEqual(ask('n1', 6, OP.SETLK, lockOf(1, LOCK.EXCLUSIVE)), [0]);
  hello('n2', 'other');
  t.deepEqual(ask('n2', 2, OP.SETLK, lockOf(1, LOCK.EXCLUSIVE)), [ERRNO.EAGAIN]);
  home.closed('n1', 1000);
  home.tick(1000 + SESSION_MS);
  t.deepEqual(ask('n2', 4, OP.SETLK, lockOf(1, LOCK.EXCLUSIVE)), [ERRNO.EAGAIN]);
  home.tick(1001 + SESSION_MS);
  t.is(done.at(-1), 'release 5 1');
  t.deepEqual(ask('n2', 6, OP.SETLK, lockOf(1, LOCK.EXCLUSIVE)), [0]);
  const lock = { owner: '1', node: '5', kind: 'fcntl', isExclusive: true, start: 0, pid: 1 };
  t.like(hello('n1', 's', { locks: [lock] }), { lost: ['5'] }, 'it hears that its lock is gone');
});

test('home: the next one gives back the locks of before, and others only when all had time to name theirs', (t) => {
  const { home, ask, hello } = createHome(true);
  hello('n2', 'b');
  t.deepEqual(ask('n2', 2, OP.SETLK, lockOf(1, LOCK.EXCLUSIVE), 10), []);
  const lock = { owner: '1', node: '5', kind: 'fcntl', isExclusive: true, start: 0, pid: 1 };
  t.like(hello('n1', 'a', { locks: [lock], open: [{ node: '5', count: 2 }] }), { lost: [] });
  t.deepEqual(ask('n1', 2, OP.SETLK, lockOf(1, LOCK.EXCLUSIVE), 20), [0], 'its own it may take again');
  home.tick(GRACE_MS);
  t.deepEqual(ask('n2', 2, OP.SETLK, lockOf(1, LOCK.EXCLUSIVE), GRACE_MS), [ERRNO.EAGAIN]);
  t.deepEqual(ask('n2', 4, OP.SETLKW, lockOf(1, LOCK.EXCLUSIVE), GRACE_MS), []);
  t.deepEqual(ask('n1', 4, OP.SETLK, lockOf(1, LOCK.NONE), GRACE_MS), [0, 0], 'whoever waited has it now');
});

test('home: a change waits until other machines have let go of what they know, or cannot rely on it any more', (t) => {
  const { home, ask, hello, heard } = createHome();
  const recalled = (client: string): void => home.receive(client, frame(FRAME.RECALLED, bytesOf([5n])), 0);
  for (const client of ['n1', 'n2']) hello(client, client, { remembers: true });
  t.deepEqual(ask('n1', 2, OP.GETATTR), [0]);
  t.deepEqual(heard('n1'), [FRAME.KNOWN]);
  t.deepEqual(ask('n2', 2, OP.SETATTR), []);
  t.deepEqual(heard('n1'), [FRAME.RECALL]);
  t.deepEqual(ask('n1', 4, OP.GETATTR), [0]);
  t.deepEqual(heard('n1'), [FRAME.ANSWER], 'what will change soon is not told for good');
  recalled('n1');
  t.deepEqual(heard('n2'), [FRAME.KNOWN]);
  t.deepEqual(ask('n2', 4, OP.SETATTR), [0], 'nobody else knows it');
  // n1 is gone without a word.
  home.tick(1000);
  t.deepEqual(ask('n1', 6, OP.GETATTR), [0]);
  t.deepEqual(ask('n2', 6, OP.SETATTR), []);
  home.tick(TRUST_MS);
  t.deepEqual(heard('n2'), []);
  home.tick(TRUST_MS + 1001);
  t.deepEqual(heard('n2').length, 1);
});

/** WRITE, as a machine sends it that is, or was, alone with the file. */
function earlyWrite(): Buffer {
  const body = Buffer.alloc(48);
  body.writeUInt32LE(1, EARLY_AT);
  return body;
}

test('home: the next one waits for what programs had written and closed before it lets others see the file', (t) => {
  const { home, done, ask, hello } = createHome(true);
  const trust = (client: string): void => home.receive(client, frame(FRAME.TRUST, Buffer.alloc(8)), 0);
  hello('n2', 'b', { remembers: true, others: ['n1'] });
  trust('n2');
  t.deepEqual(ask('n2', 2, OP.OPEN), []);
  hello('n1', 'a', { remembers: true, others: ['n2'] });
  t.deepEqual(ask('n1', 2, OP.WRITE, earlyWrite()), [0]);
  trust('n1');
  t.deepEqual(done, [`${OP.WRITE} 2`, `${OP.OPEN} 2`]);
  t.deepEqual(ask('n2', 4, OP.GETATTR), [0]);
});

test('home: what a machine wrote before it was silent does not replace what others have written since', (t) => {
  const { home, done, ask, hello } = createHome(true);
  hello('n2', 'b', { others: ['n1', 'n3'] });
  t.deepEqual(ask('n2', 2, OP.WRITE), []);
  home.tick(GRACE_MS);
  t.deepEqual(done, [`${OP.WRITE} 2`], 'it does not wait for ever');
  hello('n1', 'a');
  t.deepEqual(ask('n1', 2, OP.WRITE, earlyWrite(), GRACE_MS), [ERRNO.ESTALE]);
  t.deepEqual(ask('n1', 4, OP.WRITE, undefined, GRACE_MS), [0]);
  t.deepEqual(ask('n1', 6, OP.WRITE, earlyWrite(), GRACE_MS), [0]);
});

test('home: an error of the disk is told only when no other home has taken over meanwhile', (t) => {
  const { home, ask, hello, heard } = createHome();
  hello('n1', 'a');
  t.deepEqual(ask('n1', 2, OP.STATFS), []);
  home.tick(2999);
  t.deepEqual(heard('n1'), []);
  home.tick(3000);
  t.deepEqual(heard('n1'), [FRAME.ANSWER]);
});

test('home: who writes a file alone is asked for it before others hear of it', (t) => {
  const { home, ask, hello, heard, last } = createHome();
  for (const client of ['n1', 'n2']) hello(client, client, { remembers: true });
  const toWrite = Buffer.alloc(8);
  toWrite.writeUInt32LE(1, 0);
  ask('n1', 2, OP.OPEN, toWrite);
  const isAlone = (): boolean => last().readUInt32LE(1 + OUT_HEAD + ALONE_AT) === 1;
  t.true(isAlone());
  t.deepEqual(ask('n2', 2, OP.READ), []);
  t.deepEqual(heard('n1'), [FRAME.RECALL]);
  // What it has written is on the link before its word.
  t.deepEqual(ask('n1', 4, OP.WRITE), [0]);
  home.receive('n1', frame(FRAME.RECALLED, bytesOf([5n])), 0);
  t.is(heard('n2').length, 1);
  hello('n1', 'n1', { remembers: true });
  ask('n1', 2, OP.OPEN, toWrite);
  t.false(isAlone(), 'an answer that is repeated does not say so again');
});

// ── what a machine keeps ──────────────────────────────────────────────────────────────────────

test('leases: two requests that wait for one file share a recall, so no late confirmation ends a newer lease', (t) => {
  const recalls: string[] = [];
  const leases = new Leases((client) => recalls.push(client));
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

test('home: the next one also waits for the writes of a machine that has said hello before anyone named it', (t) => {
  const { home, ask, hello } = createHome(true);
  const renew = (client: string): void => home.receive(client, frame(FRAME.TRUST, Buffer.alloc(8)), 0);
  hello('n1', 's', { remembers: true });
  hello('n2', 'other', { remembers: true, others: ['n1'] });
  renew('n2');
  t.deepEqual(ask('n2', 2, OP.OPEN), []);
  renew('n1');
  t.deepEqual(ask('n2', 2, OP.OPEN), [0]);
});

test('home: a lock that is taken again during the grace period does not make the locks of later machines lost', (t) => {
  const { ask, hello } = createHome(true);
  const lock = { owner: '1', node: '5', kind: 'fcntl', isExclusive: false, start: 0, pid: 1 };
  hello('n1', 's', { locks: [lock] });
  t.deepEqual(ask('n1', 2, OP.SETLK, lockOf(1, LOCK.SHARED)), [0]);
  t.like(hello('n2', 'other', { locks: [{ ...lock, kind: 'flock', isExclusive: true }] }), { lost: [] });
});

test('a machine records a lock that is granted before the response to the downgrade that made way for it', (t) => {
  const held = new OpenState();
  held.locked(5n, lockOf(1, LOCK.EXCLUSIVE));
  held.locked(5n, lockOf(2, LOCK.SHARED));
  held.locked(5n, lockOf(1, LOCK.SHARED));
  t.deepEqual(held.all.locks.map(({ owner }) => owner).toSorted(), ['1', '2']);
});

test('a mount that has given up its link keeps looking for a home when a late welcome arrives', (t) => {
  const clock = createWorld().clock();
  const device = new FuseDevice({
    forget: () => undefined,
    forgetNames: () => true,
    refused: (message) => t.fail(message),
  });
  const random = createSimRandom(createPrng(1));
  const mount = new SharedMount({ connection: device.connection(clock, 9), clock, random, ended: () => undefined });
  const welcome = frame(FRAME.WELCOME, { mounted: 'm', lost: [] });
  mount.connect(() => undefined);
  mount.disconnect(0);
  mount.receive(welcome, 0);
  t.false(mount.hasHome);
  mount.connect(() => undefined);
  mount.receive(welcome, 0);
  t.true(mount.hasHome);
});

test('home: with too many leases, a recall follows the response that grants its lease', (t) => {
  const { ask, hello, heard } = createHome(false, { ...LIMITS, leases: 0 });
  hello('n1', 's', { remembers: true });
  ask('n1', 2, OP.GETATTR);
  t.deepEqual(heard('n1'), [FRAME.KNOWN, FRAME.RECALL]);
});

test('many changed files are synced at once; those that changed meanwhile are lost with their home, and it is said once', (t) => {
  const unsynced = new Unsynced();
  for (let node = 1n; !unsynced.isFull; node += 1n) unsynced.changed(node);
  unsynced.begin(100n);
  t.false(unsynced.isFull);
  unsynced.changed(1n);
  unsynced.end(100n, true);
  t.deepEqual(unsynced.all, [1n]);
  unsynced.begin(102n, 1n);
  unsynced.end(102n, false);
  unsynced.loseAll();
  t.deepEqual([unsynced.takeLost(1n), unsynced.takeLost(1n), unsynced.takeLost(2n)], [ERRNO.EIO, undefined, undefined]);
});

test('what nobody syncs is due after five seconds, once at a time, and a slow disk rests for as long as it needed', (t) => {
  const unsynced = new Unsynced();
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
const ATTRIBUTES_OF_A_FILE = Buffer.alloc(ATTRIBUTES);
ATTRIBUTES_OF_A_FILE.writeBigUInt64LE(4n, 8);
ATTRIBUTES_OF_A_FILE.writeUInt32LE(0o100644, 60);
/** The handle of a file: its generation above its inode. */
const handleOf = (index: number): bigint => (BigInt((index * 7919) % FILES) << 32n) | BigInt(100 + index);
/** As ext4 lists them: in no order that a program would think of. */
const listed = Array.from({ length: FILES }, (_, index) => (index * 1237) % FILES);

for (const [order, indexes] of [
  ['it is listed', listed],
  ['its files are named', listed.toSorted((a, b) => (`${a}` < `${b}` ? -1 : 1))],
  ['its files were made', listed.toSorted((a, b) => a - b)],
] as const)
  test(`a program that reads a large folder as ${order} finds its files here`, (t) => {
    const memory = new Cache();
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
