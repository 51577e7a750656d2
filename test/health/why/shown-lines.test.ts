/** Tests which lines of a log a diagnosis shows, on the real output in program-output.txt. */
import { readFileSync } from 'node:fs';
import test from 'ava';
import { LOG_LINES_SHOWN, selectShownLogLines } from '#src/health/why/shown-lines.ts';

const RUNS = new Map(
  readFileSync(new URL('program-output.txt', import.meta.url), 'utf8')
    .split(/^## /m)
    .slice(1)
    .map((run) => run.split('\n').filter((line) => line.trim() !== ''))
    .map(([title = '', ...lines]) => [title, lines]),
);
const outputOf = (title: string): string[] => RUNS.get(title) ?? [];

test('the error above a long stack trace is shown with its first frames', (t) => {
  t.deepEqual(selectShownLogLines(outputOf('node bug')), [
    "TypeError: Cannot read properties of null (reading 'user')",
    '    at [eval]:1:6',
    '    at runScriptInThisContext (node:internal/vm:219:10)',
    '    at node:internal/process/execution:485:12',
    '    at [eval]-wrapper:6:24',
    '    at runScriptInContext (node:internal/process/execution:483:60)',
    '(3 more lines)',
    'Node.js v26.15.1',
  ]);
});

test('every crash of Node.js, Java and Python shows its error within the bound', (t) => {
  const crashes = [...RUNS].filter(([title]) => !title.startsWith('go '));
  t.true(crashes.length > 0);
  for (const [title, lines] of crashes) {
    const shown = selectShownLogLines(lines);
    t.true(shown.length <= LOG_LINES_SHOWN, title);
    t.regex(shown.join('\n'), /^\S*(?:Error|Exception|error)\b/m, title);
  }
});

test('an earlier error does not replace the ordinary lines that came after it', (t) => {
  const requests = Array.from({ length: LOG_LINES_SHOWN }, (_, at) => `GET /${at} 200`);
  t.deepEqual(selectShownLogLines([...outputOf('node bug'), ...requests]), requests);
});

test('an earlier error is not taken for the head of a later stack trace', (t) => {
  const requests = Array.from({ length: LOG_LINES_SHOWN }, (_, at) => `GET /${at} 200`);
  const trace = ['shop.OutOfStock: item 7', '\tat shop.Cart.add(Cart.java:12)'];
  const all = ['ERROR the cache is cold', ...requests, ...trace];
  t.deepEqual(selectShownLogLines(all), all.slice(-LOG_LINES_SHOWN));
});
