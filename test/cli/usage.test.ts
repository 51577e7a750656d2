/** Tests the parsing of command line flags. */
import test from 'ava';
import {
  readHostFlag,
  readIntegerFlag,
  readPortFlags,
  quoteShellWord,
  readFlags,
  readTextFlag,
  UsageError,
} from '#src/cli/usage.ts';

const OPTIONS = {
  data: { type: 'string', meaning: 'a directory' },
  port: { type: 'string', meaning: 'a port' },
  'peer-port': { type: 'string', meaning: 'another port' },
  host: { type: 'string', meaning: 'a host' },
  yes: { type: 'boolean', meaning: 'agreed' },
} as const;
const read = (...args: string[]): ReturnType<typeof readFlags> => readFlags(args, OPTIONS, 'optional');

const refusals: [title: string, args: string[], message: RegExp][] = [
  ['an empty value', ['--data', ''], /^--data is ''; give it a value, or leave it out$/],
  ['an empty value behind =', ['--data='], /^--data is ''/],
  ['an empty name', ['n1', ''], /^a name is empty/],
  ['two values', ['--data', 'a', '--data', 'b'], /^--data is given twice, as 'a' and 'b'; leave one of them out$/],
  ['too many names', ['n1', 'n2', 'n3'], /^too many arguments: 'n2 n3' is not expected$/],
];
for (const [title, args, message] of refusals)
  test(`the argument parser rejects ${title}`, (t) => {
    t.throws(() => read(...args), { instanceOf: UsageError, message });
  });

test('repeating a flag with the same value is accepted', (t) => {
  t.is(readTextFlag(read('--data', 'a', '--yes', '--data', 'a', '--yes'), 'data', ''), 'a');
});

for (const value of ['1e3', '0x1BBB', '7.5', ' 7100', 'NaN', '65536', '99999999999999999999', '०१', '-1'])
  test(`--port=${value} is rejected as an invalid port`, (t) => {
    const flags = read(`--port=${value}`);
    const message = `--port is '${value}'; it must be a whole number from 1 to 65535`;
    t.throws(() => readIntegerFlag(flags, 'port', 6443, { min: 1, max: 65_535 }), { instanceOf: UsageError, message });
  });

test('the peer port defaults to the API port plus 1000, and --peer-port is required if that exceeds 65535', (t) => {
  t.deepEqual(readPortFlags(read('--port', '7100')), { port: 7100, peerPort: 8100 });
  t.deepEqual(readPortFlags(read('--port', '65000', '--peer-port', '7')), { port: 65_000, peerPort: 7 });
  t.throws(() => readPortFlags(read('--port', '65000')), { message: /would be at 66000; add --peer-port/ });
});

test('--host rejects values at which other nodes cannot reach this one', (t) => {
  t.is(readHostFlag(read('--host', 'a.example.org')), 'a.example.org');
  for (const host of ['0.0.0.0', '::1', 'http://a', 'a b'])
    t.throws(() => readHostFlag(read('--host', host)), { message: /at which the other nodes reach this one/ }, host);
});

test('quoteShellWord quotes a path for the shell only when needed', (t) => {
  t.is(quoteShellWord('/srv/kontiki/n1'), '/srv/kontiki/n1');
  t.is(quoteShellWord("/srv/Anna's disk"), `'/srv/Anna'\\''s disk'`);
});
