/** Lowers .oxlint/allowances.json to the long functions and casts to never that the files still have. It raises no number. */
import { spawnSync } from 'node:child_process';
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const ROOT = join(import.meta.dirname, '../..');
const LIST = join(ROOT, '.oxlint/allowances.json');
const CONFIG = join(ROOT, '.cache/allowances.oxlintrc.json');

const allowances = JSON.parse(readFileSync(LIST, 'utf8')) as Record<string, Record<string, number>>;
const rules = Object.keys(allowances).map((rule) => [`kontiki/${rule}`, ['error', { ignoreAllowances: true }]]);
mkdirSync(join(ROOT, '.cache'), { recursive: true });
writeFileSync(
  CONFIG,
  JSON.stringify({ jsPlugins: [join(ROOT, '.oxlint/kontiki.js')], rules: Object.fromEntries(rules) }),
);

const files = new Set(Object.values(allowances).flatMap((counts) => Object.keys(counts)));
const present = [...files].filter((file) => existsSync(join(ROOT, file)));
const { stdout } = spawnSync(
  process.execPath,
  [join(ROOT, 'node_modules/oxlint/bin/oxlint'), '--config', CONFIG, '--format=json', ...present],
  { cwd: ROOT, encoding: 'utf8', maxBuffer: 2 ** 26 },
);
const { diagnostics } = JSON.parse(stdout) as { diagnostics: { code: string; filename: string }[] };

for (const [rule, counts] of Object.entries(allowances)) {
  const lowered = Object.entries(counts).map(([file, allowed]): [string, number] => {
    const cases = diagnostics.filter(({ code, filename }) => code === `kontiki(${rule})` && filename === file);
    return [file, Math.min(allowed, cases.length)];
  });
  allowances[rule] = Object.fromEntries(lowered.filter(([, count]) => count > 0));
  console.log(`${rule}: ${lowered.reduce((sum, [, count]) => sum + count, 0)} left`);
}
writeFileSync(LIST, `${JSON.stringify(allowances, undefined, 2)}\n`);
