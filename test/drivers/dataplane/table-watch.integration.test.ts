/** Tests, with the kernel and nft in a network namespace of its own, that the removal of a table and a firewall's change are noticed. */
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';
import { findNetworkTools } from '#src/drivers/dataplane/routed.ts';
import { canMakeNetns } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';

const nft = findNetworkTools().tools?.nft;

const PROGRAM = `
  const { execFileSync } = await import('node:child_process');
  const { watchNftTable } = await import(${JSON.stringify(import.meta.resolve('#src/drivers/dataplane/table-watch.ts'))});
  const [nft, change] = process.argv.slice(1);
  execFileSync(nft, ['add table ip other; add table ip watched']);
  const names = [];
  watchNftTable('other', () => names.push('other'));
  watchNftTable('never', () => names.push('never'));
  watchNftTable('watched', () => {
    console.log([...names, 'watched'].join());
    process.exit();
  });
  execFileSync(nft, [change]);
  setInterval(() => undefined, 1000);`;

for (const [what, change, noticed] of [
  ['is removed, and not a change within another', 'delete table ip watched; add chain ip other added', 'watched'],
  ['goes with all others', 'flush ruleset', 'other,watched'],
  ['is replaced between two checks', 'delete table ip watched; add table ip watched', 'watched'],
] as const)
  needs('root and nft', canMakeNetns() && nft !== undefined)(`the watch notices that a table ${what}`, async (t) => {
    const node = [process.execPath, '--input-type=module', '-e', PROGRAM, nft!, change];
    const { stdout } = await promisify(execFile)('unshare', ['--net', ...node], { timeout: 60_000 });
    t.is(stdout.trim(), noticed);
  });

/** The second watch ends the program. It polls right after the first, and its table is deleted in the same transaction as the change. */
const FIREWALL_PROGRAM = `
  const { execFileSync } = await import('node:child_process');
  const { watchNftTable } = await import(${JSON.stringify(import.meta.resolve('#src/drivers/dataplane/table-watch.ts'))});
  const [nft, change] = process.argv.slice(1);
  const rules = 'add rule inet firewall forward counter accept\\n'.repeat(500);
  const input = 'add table ip kontiki-0123abcd; add table ip kontiki-0123abcd-end; add table inet firewall\\n' +
    'add chain inet firewall forward { type filter hook forward priority 0; }\\n' + rules;
  execFileSync(nft, [input]);
  watchNftTable('kontiki-0123abcd', () => console.log('removed'), () => console.log('changed'));
  watchNftTable('kontiki-0123abcd-end', () => process.exit());
  execFileSync(nft, [change + '; delete table ip kontiki-0123abcd-end']);
  setInterval(() => undefined, 1000);`;

for (const [title, change, noticed] of [
  ['notices a new firewall', 'add table inet other', 'changed'],
  ["notices a firewall's new rule after many others", 'add rule inet firewall forward drop', 'changed'],
  ["notices a firewall's new policy", 'add chain inet firewall forward { policy drop; }', 'changed'],
  ["does not take a cluster's own rules for a firewall", 'add chain ip kontiki-0123abcd services', ''],
] as const)
  needs('root and nft', canMakeNetns() && nft !== undefined)(`the watch ${title}`, async (t) => {
    const node = [process.execPath, '--input-type=module', '-e', FIREWALL_PROGRAM, nft!, change];
    const { stdout } = await promisify(execFile)('unshare', ['--net', ...node], { timeout: 60_000 });
    t.is(stdout.trim(), noticed);
  });
