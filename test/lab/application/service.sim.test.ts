/** Visitors, the level of a recovery and Kontiki's own delays, against a model whose defects are known, in virtual time. */
import test from 'ava';
import { explainedVerdictOf } from '#src/lab/application/text.ts';
import { formatVerdict } from '#src/lab/verdict/text.ts';
import { createPrng } from '#src/sim/random.ts';
import { type ModelStore, playModel, readModelExperiment } from '#test/support/application-model.ts';

const fileOf = (clients: string, expect = ''): string =>
  `application: { install: x }\n${clients}\nfaults: [{ kill: app=db }]\nexpect: { recovery: 20s, ${expect} }`;
/** The share of successes is always given, so that it holds in a kill too. site.sim.test.ts has the goal for accidents. */
const visited = (expect = ''): string =>
  fileOf('visitors: { url: http://web/, rate: 10 }', expect.includes('success') ? expect : `success: 99%, ${expect}`);
const COMMANDS = 'client: { write: x $N, read: x, probe: x }';
const ERROR = { isOk: false, summary: 'status 500', status: 500 };
const REFUSED = { isOk: false, stdout: '', summary: 'refused' };
const NOT_SENT = { isOk: false, latencyMs: 900, lateMs: 900 };

/** One in three attempts of a command fails at random, from that number of faults on. */
function failingInPart(name: string, fromFaults = 1): ModelStore {
  const prng = createPrng(1, name);
  return {
    answer: (command, { faults }) =>
      command === name && faults >= fromFaults && prng.below(3) === 0 ? REFUSED : undefined,
  };
}

const CASES: [title: string, store: ModelStore, file: string, text: RegExp][] = [
  [
    'answers every request',
    {},
    visited('latency: 50ms'),
    /^✔ db: 0 of \d+ requests failed in 1 fault; worst p99 5 ms[^]*✔ 1 kill app=db .* 100%/,
  ],
  [
    'is down for a second',
    { downMs: 1000 },
    visited(),
    /^✘ .* requests failed \(\d+ × refused\); expected 99%[^]*"failed requests after kill app=db"/,
  ],
  [
    'fails under two delays, names each, with the table first',
    { visit: ({ sinceMs }) => (sinceMs < 900 ? { ...ERROR, latencyMs: 2013 } : {}) },
    visited().replace(
      '{ kill: app=db }',
      '{ slow-link: app=db, by: 1s, for: 2s }, { slow-link: app=db, by: 3s, for: 2s }',
    ),
    /^✘ .*\n\n +# FAULT[^]*✘ 2 slow-link app=db by 3s .* >2000 ms .*\n\n +cause: .* by 1s"\n +cause: .* by 3s"\n/,
  ],
  [
    'makes no lookup while DNS is down',
    { effect: { acted: false, madeNoLookup: true } },
    visited().replace('kill', 'dns-error'),
    /^✔ .* no lookup was made[^]*✔ 1 dns-error .* DNS was down, and the Pods made no lookup/,
  ],
  [
    'gets no packet on the port of a fault',
    { effect: { acted: false, did: 'dropped 0 packets' } },
    visited().replace('kill', 'port: 54, isolate'),
    /^\? db: not judged: .* did not act \(.*dropped 0 packets\)/,
  ],
  [
    'fails one request too many, once',
    { visit: ({ faults, sinceMs }) => (faults === 1 && sinceMs >= 500 && sinceMs < 600 ? ERROR : {}) },
    visited(),
    /^✔ .* at the edge of the goal[^]*✔ 1 kill app=db +99% +\d+ +1 .* 3 plays; at the edge.*\n\n/,
  ],
  [
    'fails one request too many, each time',
    { visit: ({ sinceMs }) => (sinceMs >= 500 && sinceMs < 600 ? ERROR : {}) },
    visited(),
    /^✘ .* over 3 plays, 3 of \d+ requests failed/,
  ],
  [
    'fails for a quarter of the time in which a late fault is in force',
    { injectMs: 5000, visit: ({ sinceMs, count }) => (sinceMs < 5000 && count % 4 === 0 ? ERROR : {}) },
    visited(),
    /✘ 1 kill app=db +99% +5\d +1[23] /,
  ],
  [
    'is slow while the generator is late, has those requests in its median',
    { visit: ({ sinceMs }) => (sinceMs < 4000 ? { latencyMs: 1600, lateMs: 900 } : sinceMs < 4500 ? ERROR : {}) },
    visited(),
    /✘ 1 kill app=db .* 1600 ms +1600 ms .* Kontiki was late for \d+/,
  ],
  ['is down for no longer than its goal allows', { downMs: 1000 }, visited('success: 50%'), /^✔/],
  [
    'is down for longer than the expected outage',
    { downMs: 3000 },
    visited('success: 0%, outage: 2s'),
    /^✘ db: an outage of 3/,
  ],
  [
    'fails in two faults, gets both',
    { downMs: 1000 },
    visited().replace('[{', '[{ power: app=db }, {'),
    /✘ 1 power app=db .*\n +✘ 2 kill app=db /,
  ],
  ['is down for ten seconds, has no share in the calm after them', { downMs: 10_000 }, visited('success: 20%'), /^✘/],
  [
    'answers every request that a late generator sends',
    { visit: ({ sinceMs }) => (sinceMs < 900 ? { latencyMs: 400, lateMs: 390 } : {}) },
    visited(),
    /^✔/,
  ],
  [
    'is slow during a short stall of the node, shows the measured time',
    { visit: ({ sinceMs }) => (sinceMs < 200 ? { latencyMs: 400 } : {}), stallMs: (fault) => fault && 600 },
    visited(),
    /^✔ .* worst p99 400 ms/,
  ],
  [
    'is slow while the generator is a little late, shows the whole time and no outage',
    { visit: ({ sinceMs }) => (sinceMs < 2000 ? { latencyMs: 900, lateMs: 50 } : {}) },
    visited(),
    /✔ 1 kill app=db .* 900 ms\n/,
  ],
  [
    'is slow for a second',
    { visit: ({ sinceMs }) => (sinceMs < 1000 ? { latencyMs: 400 } : {}) },
    visited('latency: { p50: 300ms, p99: 300ms }'),
    /^✘ .* p99 was 400 ms; expected at most 300 ms\n[^]* too slow\n\n.*"slow requests after kill app=db"\n/,
  ],
  [
    'fails again after its recovery',
    { visit: ({ sinceMs }) => (sinceMs > 9000 && sinceMs < 10_000 ? ERROR : {}) },
    visited(),
    /^✘ .* status 500/,
  ],
  [
    'fails half of the kept connections for ever',
    { visit: ({ faults, count }) => (faults > 0 && count % 4 === 1 ? ERROR : {}) },
    visited('success: 10%'),
    /^✘ .* did not recover within 20 s: 21 of the last 42 requests on kept connections failed/,
  ],
  [
    'stays slow for ever',
    { visit: ({ faults }) => (faults > 0 ? { latencyMs: 900 } : {}) },
    visited(),
    /^✘ .* did not recover .* took over 250 ms, and most under 5 ms before/,
  ],
  [
    'misses its goal without a fault',
    { visit: ({ count }) => (count % 9 === 0 ? ERROR : {}) },
    visited(),
    /^\? db: not judged: without any fault, the service did not reach its goal/,
  ],
  [
    'needs time to warm up',
    { visit: ({ count }) => (count < 100 ? { latencyMs: 900 } : {}) },
    visited('latency: 50ms'),
    /^✔/,
  ],
  [
    'does not have the path',
    { visit: () => ({ ...ERROR, status: 404, summary: 'status 404' }) },
    visited(),
    /^\? db: mistake .* gives status 404, .* 90 s; check the URL's path/,
  ],
  [
    'meets a generator that is late once',
    { visit: ({ faults, sinceMs }) => (faults === 1 && sinceMs < 900 ? NOT_SENT : {}) },
    visited(),
    /^✔[^]* none .*\n +✔ 2 kill .*\n\n/,
  ],
  [
    'meets a generator that is late each time',
    { visit: ({ sinceMs }) => (sinceMs < 900 ? NOT_SENT : {}) },
    visited(),
    /^\? db: not judged: in kill of app=db, Kontiki itself was late/,
  ],
  [
    'fails beyond the lateness of the generator',
    { downMs: 3000, visit: ({ sinceMs }) => (sinceMs < 900 ? NOT_SENT : {}) },
    visited(),
    /^✘ .* × refused/,
  ],
  ['answers while the node stands still', { stallMs: (fault) => fault * 14_000 }, visited('outage: 2s'), /^✔/],
  [
    'fails only while the node stands still',
    { downMs: 2000, stallMs: (fault) => fault && 3000 },
    visited(),
    /^\? db: not judged/,
  ],
  [
    'gets no command while the node stands still once',
    { stallMs: (fault) => (fault === 1 ? 25_000 : 0) },
    fileOf(COMMANDS, 'outage: 2s'),
    /^✔ .* longest outage 0\.\d s[^]* outage \(1 fault\)/,
  ],
  [
    'gets no command after any fault',
    { stallMs: (fault) => fault && 14_000 },
    fileOf(COMMANDS, 'outage: 2s'),
    /^\? db: not judged: .* Kontiki itself held up the clients for 1\d\.\d s/,
  ],
  [
    'is slow only during a short stall of the node',
    { visit: ({ sinceMs }) => (sinceMs < 200 ? { latencyMs: 400 } : {}), stallMs: (fault) => fault && 600 },
    visited('latency: 300ms'),
    /^\? db: not judged/,
  ],
  [
    'has only a probe',
    { downMs: 1000 },
    fileOf('client: { probe: x }'),
    /^✔ db: recovered from 1 fault; longest outage 1/,
  ],
  [
    'has visitors, and loses a write',
    { hit: (stored) => void stored.shift() },
    `${visited()}\n${COMMANDS}`,
    /^✘ db: 1 of \d+ acknowledged writes lost/,
  ],
  [
    'hangs while the machine is busy',
    { downMs: 3000, visit: ({ sinceMs }) => (sinceMs < 3000 ? { latencyMs: 2000, lateMs: 90 } : {}) },
    visited('success: 0%, outage: 2s'),
    /^✘ db: an outage of 3/,
  ],
  ...['write', 'read', 'probe'].flatMap((name): typeof CASES => [
    [
      `fails a third of the ${name}s for ever`,
      failingInPart(name),
      fileOf(COMMANDS),
      new RegExp(`^✘ .* did not recover within 20 s: \\d+ of the last 63 ${name}s failed, and 0 of`),
    ],
    [`has always failed a third of the ${name}s`, failingInPart(name, 0), fileOf(COMMANDS), /^✔/],
  ]),
  [
    'refuses one of two writers for ever',
    {
      answer: (command, { faults, client }) =>
        command === 'write' && faults > 0 && client === 2 ? REFUSED : undefined,
    },
    fileOf(COMMANDS.replace('probe: x', 'count: 2')),
    /^✘ .* writes of client 2 failed/,
  ],
  [
    'takes the other of two writers after a failover',
    { answer: (command, { faults, client }) => (command === 'write' && client === faults + 1 ? REFUSED : undefined) },
    fileOf(COMMANDS.replace('probe: x', 'count: 2')),
    /^✔/,
  ],
];

for (const [title, store, file, text] of CASES)
  test(`the verdict on a service that ${title}`, async (t) => {
    const { experiment, run, verdict } = await playModel({ downMs: 0, ...store }, file);
    const result = { title: 'db', variant: '', seed: 1, run, verdict, tookMs: 1, afterwards: [] };
    t.regex(formatVerdict(explainedVerdictOf(experiment, result)).join('\n'), text);
  });

for (const [file, message] of [
  [fileOf('visitors: web:8080'), /visitors: is 'web:8080'; it must name a Service, as http:/],
  [visited('success: 0.99'), /expect.success: is 0.99; it must be a share/],
  [visited('latency: { p98: 1s }'), /p98: is not known/],
  [visited('lostWrites: 0'), /needs a 'client' with 'write' and 'read'/],
  [fileOf('visitors: { url: http://web/, timeout: 1s }', 'latency: 2s'), /no request could miss expect.latency/],
  [fileOf('visitors: { url: http://web/, headers: { a b: c } }'), /must be a header/],
  [fileOf(''), /client: needs 'write' and 'read', or a 'probe'/],
] as const)
  test(`a file is refused with ${message.source}`, (t) => {
    t.throws(() => readModelExperiment(file), { code: 'LAB_FILE', message });
  });
