import test from 'ava';
import snappy from 'snappyjs';
import { createSampleReceiver } from '#src/telemetry/process/receive.ts';
import type { RemoteWriteRequest } from '#src/telemetry/remote-write/read-request.ts';
import { encodeRemoteWriteRequest, type OutgoingSeries } from '#src/telemetry/remote-write/write-request.ts';
import { STALE_MARKER, type MetricSample } from '#src/telemetry/series/series.ts';

const NOW_MS = 1_800_000_000_000;
const DAY_MS = 86_400_000;

function lab() {
  const got: [number, string, number][] = [];
  const receiver = createSampleReceiver({
    append(timeMs, samples: Iterable<MetricSample>, refused) {
      for (const sample of samples)
        if (sample.labels['__name__'] === 'full') refused(sample, 'one series too many');
        else got.push([timeMs, JSON.stringify(sample.labels), sample.value]);
    },
    metadata: () => undefined,
    nowMs: () => NOW_MS,
    ageMsMax: DAY_MS,
  });
  const receive = (body: Uint8Array) => receiver.receive(body);
  return {
    got,
    receive,
    keep: (request: RemoteWriteRequest) => receiver.keep(request),
    send: (series: OutgoingSeries[]) => receive(snappy.compress(encodeRemoteWriteRequest(series))),
  };
}

test('remote write stores samples at their timestamps, oldest first, and keeps stale markers', (t) => {
  const { got, send } = lab();
  const labels = { __name__: 'up', job: 'ä' };
  const at = (timeMs: number, value: number) => ({ timeMs, value });
  const sent = [
    { labels, samples: [at(NOW_MS, 1), at(NOW_MS + 600_000, STALE_MARKER)] },
    { labels: { __name__: 'x' }, samples: [at(NOW_MS, -0.5), at(NOW_MS - DAY_MS, Infinity)] },
  ];
  t.deepEqual(send(sent), { status: 204, message: '' });
  t.deepEqual(got, [
    [NOW_MS - DAY_MS, '{"__name__":"x"}', Infinity],
    [NOW_MS, '{"__name__":"up","job":"ä"}', 1],
    [NOW_MS, '{"__name__":"x"}', -0.5],
    [NOW_MS + 600_000, '{"__name__":"up","job":"ä"}', STALE_MARKER],
  ]);
});

const one = (labels: Record<string, string>, count = 1, timeMs = NOW_MS): OutgoingSeries[] => [
  { labels, samples: Array.from({ length: count }, (_, i) => ({ timeMs: timeMs - i, value: i })) },
];
for (const [what, series, want] of [
  ['no name', one({ a: 'b' }), /^1 of 3 samples are not kept: a series has no name/],
  ['a long value', one({ __name__: 'x', a: 'b'.repeat(5000) }), /the value of a of x has more than 4096/],
  [
    'too many labels',
    one({ __name__: 'x', ...Object.fromEntries(Array.from({ length: 64 }, (_, i) => [`l${i}`, 'v'])) }),
    /x has 65 labels/,
  ],
  [
    "a label that contains the store's separator character",
    one({ __name__: 'x', a: 'b\u0001' }),
    /x has a label with the character U\+0000 or/,
  ],
  ['samples from the future', one({ __name__: 'x' }, 1, NOW_MS + 601_000), /x has a sample more than 10 minutes ahead/],
  ['samples that are too old', one({ __name__: 'x' }, 2, NOW_MS - DAY_MS), /older than the history, which keeps 24 h/],
  ['one series too many', one({ __name__: 'full' }), /full: one series too many/],
] as const)
  test(`a remote write series with ${what} is rejected with a message, and the other series are stored`, (t) => {
    const { got, send } = lab();
    const others = one({ __name__: 'auch.gut', 'http.method': 'GET', größe: 'x' });
    const receipt = send([...one({ __name__: 'good' }), ...series, ...others]);
    t.is(receipt.status, 400);
    t.regex(receipt.message, want);
    const kept = got.filter(([, labels]) => !labels.includes('"x"}') || labels.includes('gut'));
    t.deepEqual(
      kept.map(([, labels]) => Object.keys(JSON.parse(labels) as object)),
      [['__name__'], ['__name__', 'größe', 'http.method']],
    );
  });

test('a remote write request with too many samples is rejected entirely with 413', (t) => {
  const { got, send } = lab();
  const receipt = send([...one({ __name__: 'good' }), ...one({ __name__: 'x' }, 50_000)]);
  t.is(receipt.status, 413);
  t.regex(receipt.message, /^a request has at most 50000 samples/);
  t.deepEqual(got, []);
});

test('when samples arrive by a protocol other than remote write, only the invalid series are dropped', (t) => {
  const { got, keep } = lab();
  const names: Record<string, string>[] = [{ __name__: 'good' }, { __name__: 'bad', a: 'b'.repeat(5000) }];
  const series = names.map((labels) => ({ labels, samples: [{ timeMs: NOW_MS, value: 1 }] }));
  const late = { labels: { __name__: 'late' }, samples: [{ timeMs: 1_900_000_000_000, value: 1 }] };
  const { points, message } = keep({ series: [...series, late], metadata: [] });
  t.is(points, 2);
  t.regex(message, /late has a sample more than 10 minutes ahead/);
  t.is(got.length, 1);
});

test('remote write reports duplicate labels, invalid UTF-8 and native histograms', (t) => {
  const { got, receive } = lab();
  const field = (number: number, bytes: Uint8Array | number[]): number[] => [number * 8 + 2, bytes.length, ...bytes];
  const text = (number: number, value: string): number[] => field(number, Buffer.from(value, 'latin1'));
  const label = (name: string, value: string): number[] => field(1, [...text(1, name), ...text(2, value)]);
  const sample = field(2, [9, ...new Uint8Array(8), 16, ...varint(NOW_MS)]);
  const series = (...parts: number[][]): number[] => field(1, parts.flat());
  const request = [
    series(label('__name__', 'good'), sample),
    series(label('__name__', 'twice'), label('a', 'b'), label('a', 'c'), sample),
    series(label('__name__', 'latin'), label('a', '\u00e4'), sample),
    series(label('__name__', 'native'), field(4, [])),
  ];
  const { status, message } = receive(snappy.compress(Uint8Array.from(request.flat())));
  t.is(status, 400);
  t.regex(message, /twice: the label 'a' occurs twice; latin: its labels are not all UTF-8; native: native histograms/);
  t.is(got.length, 1);
});

function varint(value: number): number[] {
  return value < 128 ? [value] : [(value % 128) + 128, ...varint(Math.floor(value / 128))];
}

test('remote write rejects a body that is not Snappy-compressed protobuf or is too large', (t) => {
  const { receive } = lab();
  t.regex(receive(Buffer.from('{"a":1}')).message, /must be compressed with Snappy/);
  t.is(receive(Uint8Array.of(255, 255, 255, 255, 127)).status, 413);
  const whole = encodeRemoteWriteRequest(one({ __name__: 'x' }));
  t.regex(
    receive(snappy.compress(whole.subarray(0, -3))).message,
    /no proper protobuf: field 1 claims 33 bytes, 30 are left/,
  );
});
