/**
 * Tests of gRPC messages defined in the project's short notation. The expected bytes follow
 * protobuf.dev/programming-guides/encoding.
 */
import test from 'ava';
import { buildGrpcServices } from '#src/drivers/system/messages.ts';

const MESSAGES = {
  All: 'text=1 count:int64=2 isOn:bool=3 inner:Inner=4 texts*=5 numbers*:int64=6 labels{}=7',
  Usage: 'bytes:uint64=1',
  Inner: 'name=1',
};
const store = buildGrpcServices('a.v1', MESSAGES, {
  Store: { Put: ['All', 'All', 'stream'], Measure: ['Inner', 'Usage'] },
});
const call = store['a.v1.Store']!['Put']!;
const sent = (content: object): string => call.requestSerialize(content).toString('hex');
const heard = (hex: string): object => call.requestDeserialize(Buffer.from(hex, 'hex'));
const NOTHING = { text: '', count: 0, isOn: false, inner: null, texts: [], numbers: [], labels: {} };

test('a gRPC method definition has the right path, and a response stream where the notation declares one', (t) => {
  t.like(call, { path: '/a.v1.Store/Put', requestStream: false, responseStream: true });
});

test('a protobuf message decodes to what was encoded, and integers have the standard encoding', (t) => {
  const content = {
    text: 'ü',
    count: -1,
    isOn: true,
    inner: { name: 'x' },
    texts: ['', 'b'],
    numbers: [0, 300],
    labels: { a: '1' },
  };
  t.deepEqual(heard(sent(content)), content);
  t.is(sent({ count: 150 }), '109601');
  t.is(sent({ count: -2 }), `10fe${'ff'.repeat(8)}01`, 'ten bytes, in two’s complement');
});

test('missing protobuf fields get their default values, and unknown fields are skipped', (t) => {
  t.deepEqual(heard(''), NOTHING);
  t.deepEqual(heard('78019a0600'), NOTHING);
});

test('repeated protobuf numbers are decoded in both packed and unpacked form', (t) => {
  t.deepEqual(heard('3203038e02'), { ...NOTHING, numbers: [3, 270] });
  t.deepEqual(heard('3003308e02'), { ...NOTHING, numbers: [3, 270] });
});

test('a protobuf map can have any key, including __proto__', (t) => {
  const { labels } = heard(sent({ labels: JSON.parse('{"__proto__":"x"}') as object })) as { labels: object };
  t.deepEqual(Object.entries(labels), [['__proto__', 'x']]);
});

test('an unsigned protobuf integer never decodes as negative', (t) => {
  const most = Buffer.from(`08${'ff'.repeat(9)}01`, 'hex');
  t.deepEqual(store['a.v1.Store']!['Measure']!.responseDeserialize(most), { bytes: 2 ** 64 });
});
