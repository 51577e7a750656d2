/** Fuzzes each parser of ours that a stranger's bytes reach. `npm run test:long` goes on, with new seeds. */
import test from 'ava';
import { isLong, suiteSeed } from '#test/sim/seeds.ts';
import { fuzz, type FuzzTarget } from './fuzzer.ts';
import { INGRESS_TARGETS } from './ingress-targets.ts';
import { NODE_TARGETS } from './node-targets.ts';
import { TELEMETRY_TARGETS } from './telemetry-targets.ts';

const OPTIONS = isLong ? { seed: suiteSeed, runs: 20_000, cpuMsMax: 1000 } : { seed: suiteSeed, runs: 300 };

for (const target of [...INGRESS_TARGETS, ...NODE_TARGETS, ...TELEMETRY_TARGETS])
  test.serial(`fuzzing ${target.name} finds no crash, hang or growth`, (t) => {
    const { outcomes, failure } = fuzz(target, OPTIONS);
    t.is(failure, undefined);
    t.true(outcomes >= 3, 'the inputs reach several outcomes');
  });

const planted: [what: string, parse: FuzzTarget['parse'], failure: RegExp][] = [
  ['trusts a length', (input) => input.readUInt8(input[0] ?? 0), /out of range|outside buffer bounds/],
  [
    'copies its input for each byte',
    (input) => Array.from({ length: input.length / 20 }, () => input.toString('latin1').length),
    /it allocated/,
  ],
  ['repeats its input for each byte', (input) => Array<string>(input.length).fill(input.toString()), /its result has/],
];

for (const [what, parse, failure] of planted)
  test(`the fuzzer finds a parser that ${what}`, (t) => {
    const target = { name: 'planted', samples: ['\u0003abcdefgh'], bytesMax: 262_144, parse };
    t.regex(fuzz(target, { seed: 1, runs: 2000 }).failure ?? '', failure);
  });
