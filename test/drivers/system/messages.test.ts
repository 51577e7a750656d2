/** Messages of gRPC in our short notation. Bytes as in protobuf.dev/programming-guides/encoding. */
import test from 'ava';
import { servicesOf } from '#src/drivers/system/messages.ts';

const MESSAGES = {
  All: 'text=1 count:int64=2 isOn:bool=3 inner:Inner=4 texts*=5 numbers*:int64=6 labels{}=7',
  Usage: 'bytes:uint64=1',
  Inner: 'name=1',
};
const store = servicesOf('a.v1', MESSAGES, { Store: { Put: ['All', 'All', 'stream'], Measure: ['Inner', 'Usage'] } });
const call = store['a.v1.Store']!['Put']!;
const sent = (content: object): string => call.requestSerialize(content).toString('hex');
const heard = (hex: string): object => call.requestDeserialize(Buffer.from(hex, 'hex'));
const NOTHING = { text: '', count: 0, isOn: false, inner: null, texts: [], numbers: [], labels: {} };

test('a call has its path, and an answer in parts where it says so', (t) => {
  t.like(call, { path: '/a.v1.Store/Put', requestStream: false, responseStream: true });
});

test('what is sent comes back', (t) => {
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

test('what is missing has its usual value; fields of later releases are passed over', (t) => {
  t.deepEqual(heard(''), NOTHING);
  t.deepEqual(heard('78019a0600'), NOTHING);
});

test('numbers of a list come with a tag each, or one after the other', (t) => {
  t.deepEqual(heard('3203038e02'), { ...NOTHING, numbers: [3, 270] });
  t.deepEqual(heard('3003308e02'), { ...NOTHING, numbers: [3, 270] });
});

test('a label may have any name', (t) => {
  const { labels } = heard(sent({ labels: JSON.parse('{"__proto__":"x"}') as object })) as { labels: object };
  t.deepEqual(Object.entries(labels), [['__proto__', 'x']]);
});

test('a number without a sign is never negative', (t) => {
  const most = Buffer.from(`08${'ff'.repeat(9)}01`, 'hex');
  t.deepEqual(store['a.v1.Store']!['Measure']!.responseDeserialize(most), { bytes: 2 ** 64 });
});
