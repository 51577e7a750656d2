/**
 * Tests when `kontiki uninstall` refuses to run. The command itself runs only on the machines of
 * test/e2e/installed.long.test.ts.
 */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { clusterFileLayoutOf } from '#src/local/layout.ts';
import { assessUninstallRisks, uninstallBackupRisk, uninstallQuorumRisk } from '#src/cli/uninstall/risks.ts';

/** In each row `a` is the leader, and `b` is being uninstalled. */
const cases: [voters: string, silent: string, risk: RegExp | undefined][] = [
  ['abc', '', undefined],
  ['abc', 'b', undefined],
  ['abc', 'c', /no quorum without b; bring back c first/],
  ['ab', '', undefined],
  ['abcde', 'c', undefined],
  ['abcde', 'cd', /bring back c, d first/],
  ['acd', 'c', undefined],
  ['b', '', /b is the last voter/],
];
for (const [voters, silent, risk] of cases)
  test(`uninstallQuorumRisk: b ${risk ? 'may not' : 'may'} leave the voters ${voters} while '${silent}' are unresponsive`, (t) => {
    const names = voters.split('');
    const progress = Object.fromEntries(
      names.map((name) => [name, { lastContactMs: silent.includes(name) ? 60_000 : 0 }]),
    );
    const found = uninstallQuorumRisk(
      { self: 'a', voters: names, progress } as Parameters<typeof uninstallQuorumRisk>[0],
      'b',
    );
    if (risk === undefined) t.is(found, undefined);
    else t.regex(found ?? '', risk);
  });

test('uninstalling a node is reported as a risk to backups only if the backup schedule names that node', (t) => {
  t.regex(
    uninstallBackupRisk('{"node":"b","directory":"/mnt/b"}', 'b') ?? '',
    /^b writes the scheduled backups to \/mnt\/b, /,
  );
  t.regex(uninstallBackupRisk('node: b\ns3: { bucket: one }\n', 'b') ?? '', /^b writes the scheduled backups, /);
  for (const settings of ['', 'node: a', 'directory: /mnt/b', '{ node: b'])
    t.is(uninstallBackupRisk(settings, 'b'), undefined);
});

test('uninstalling a server whose cluster is unreachable reports its vote and every non-empty volume as at risk', async (t) => {
  const directory = mkdtempSync(join(tmpdir(), 'kt-uninstall-'));
  t.teardown(() => rmSync(directory, { recursive: true }));
  for (const folder of ['runtime/volumes/pvc-empty', 'runtime/volumes/pvc-used/file', 'volumes/copies/pvc-copy'])
    mkdirSync(join(directory, folder), { recursive: true });
  writeFileSync(join(directory, 'identity.json'), JSON.stringify({ nodeName: 'b', clusterId: 'one' }));
  const { membership, risks } = await assessUninstallRisks(clusterFileLayoutOf(directory));
  t.false(membership?.canLeave);
  t.deepEqual(
    risks.map((risk) => /no leader|pvc-\w+/.exec(risk)?.[0]),
    ['no leader', 'pvc-used', 'pvc-copy'],
  );
});
