/** Tests that a node treats the messages of its confined companions as a stranger's input. */
import type { Socket } from 'node:net';
import { Duplex } from 'node:stream';
import { serialize } from 'node:v8';
import test from 'ava';
import { encodeLengthPrefixedFrame } from '#src/base/length-frames.ts';
import type { CompanionUser, HelperProcesses } from '#src/base/ports/companions.ts';
import { openChannelToCompanion } from '#src/drivers/confinement/channel.ts';
import { encodeValue, MESSAGE_VALUES_MAX } from '#src/drivers/confinement/value-codec.ts';
import { byHand } from '#test/support/hand-clock.ts';
import { memoryLog } from '#test/support/memory-log.ts';
import { drained } from '#test/support/virtual.ts';
import { SUPERVISORS } from './supervisors.ts';

/** Starts a supervisor whose companion is the test, at the other end of the real channel. */
async function playCompanion(user: CompanionUser) {
  const { clock, move } = byHand();
  const log = memoryLog(clock);
  const socket = new Duplex({ read: () => undefined, write: (_chunk, _encoding, done) => done() });
  let whyKilled: string | undefined;
  const companions: HelperProcesses = {
    logFile: (name) => name,
    folder: (name) => name,
    start(_command, on, needs) {
      const encoding = needs?.hasBytes === true ? 'bytes' : 'json';
      const send = openChannelToCompanion(socket as Socket, encoding, { ...on, broken: (why) => (whyKilled = why) });
      return { send, end: () => undefined };
    },
  };
  SUPERVISORS[user]({ companions, clock, log });
  move(0);
  await drained();
  /** Sends a message, or bytes as they are. Returns why the node has killed the companion, if it has. */
  async function send(message: unknown): Promise<string | undefined> {
    socket.push(message instanceof Uint8Array ? message : encodeLengthPrefixedFrame(encodeValue(message)));
    await drained();
    return whyKilled;
  }
  return { send, log };
}

const frame = (text: string): Uint8Array => encodeLengthPrefixedFrame(Buffer.from(text));
const hexFrame = (hex: string): Uint8Array => encodeLengthPrefixedFrame(Buffer.from(hex, 'hex'));
/** V8 would reserve 240 MB for each of these arrays. */
const sparse = Array.from({ length: 40 }, () => Object.assign([], { [3e7]: 0 }));
const KIND = { part: 'telemetry', effect: 'Nothing is stored.', afterMs: 0 };

const REFUSED: [CompanionUser, what: string, message: unknown, why: RegExp][] = [
  ['ingress', 'a frame of 4 GiB', Uint8Array.of(255, 255, 255, 255), /announces 4294967295 bytes/],
  ['ingress', 'a string without its end', hexFrame('06000000ff61'), /ends within a value/],
  ['ingress', 'deeply nested arrays', hexFrame('0900000001'.repeat(100_000)), /nested deeper/],
  ['ingress', 'too many empty objects', hexFrame(`09ffffffff${'0a00000000'.repeat(MESSAGE_VALUES_MAX)}`), /more than/],
  ['ingress', 'null', null, /its type is undefined/],
  ['ingress', 'an unknown type', { type: 'constructor' }, /its type is "constructor"/],
  ['ingress', 'a log level that is another method', { type: 'log', level: 'scope', message: '' }, /'level' is invalid/],
  ['ingress', 'a text as its port', { type: 'listening', http: '80,x', https: 443 }, /'http' is invalid/],
  ['ingress', 'metrics that are no text', { type: 'metrics', text: 1 }, /'text' is invalid/],
  ['relay', 'an address as its port', { type: 'listening', port: '1@example.com' }, /'port' is invalid/],
  ['telemetry', 'bytes that are no value', frame('nonsense'), /invalid message/],
  ['telemetry', 'an empty array of 4 billion', hexFrame('09ffffffff'), /ends within a value/],
  ['telemetry', "sparse arrays in V8's format", encodeLengthPrefixedFrame(serialize(sparse)), /unknown tag/],
  ...(['ingress', 'relay', 'telemetry'] as const).map((user): (typeof REFUSED)[number] => [
    user,
    'a problem that would take the node out of service',
    { type: 'problem', id: 1, kind: { ...KIND, blocks: 'traffic' }, cause: '' },
    /'kind' is invalid/,
  ]),
];

for (const [user, what, message, why] of REFUSED)
  test(`the ${user} process is killed if it sends ${what}`, async (t) => {
    const { send, log } = await playCompanion(user);
    t.regex((await send(message)) ?? 'it was accepted', why);
    t.deepEqual(log.problems.list(), []);
  });

test("a companion's log line is one line of bounded length in the node's log", async (t) => {
  for (const user of ['ingress', 'relay', 'telemetry'] as const) {
    const { send, log } = await playCompanion(user);
    t.is(await send({ type: 'log', level: 'warn', message: `one\n\u001B[2Jtwo${'x'.repeat(100_000)}` }), undefined);
    t.regex(log.lines.at(-1)?.message ?? '', /^one \[2Jtwox{1,4000}$/);
  }
});

test('a companion may report problems, but not without limit', async (t) => {
  const { send, log } = await playCompanion('telemetry');
  const report = (id: number): Uint8Array =>
    encodeLengthPrefixedFrame(encodeValue({ type: 'problem', id, kind: KIND, cause: 'full' }));
  t.is(await send(report(0)), undefined);
  t.like(log.problems.list(), [{ part: 'telemetry', cause: 'full' }]);
  t.regex((await send(Buffer.concat(Array.from({ length: 2000 }, (_, id) => report(id))))) ?? '', /kinds of problem/);
});
