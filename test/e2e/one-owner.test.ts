/**
 * Tests of the safeguards that keep a node under one supervisor and in one cluster, as far as they work without
 * systemd. installed.long.test.ts covers the rest.
 */
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { archiveMembershipFiles, configureStoppedNodeToJoin } from '#src/cli/machine/anew.ts';
import { canMakeFullLab, FULL_LAB, MAIN, type Lab, type Output } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';
import { createQuickLab } from '#test/support/quick-commands.ts';

async function failedScheduleChangesNothing(t: ExecutionContext, kontiki: Lab['tool'], lab: Lab): Promise<void> {
  const key = join(lab.data, 'cluster.key');
  const schedule = (place: string, ...flags: string[]): Promise<Output> =>
    kontiki('backup', 'schedule', place, '--key', key, ...flags);
  const stored = async (): Promise<string> => {
    const get = ['get', 'settings', 'cluster', '-o', 'jsonpath={.spec.backups}'];
    return (await lab.exec('kubectl', '--kubeconfig', join(lab.data, 'node/kubeconfig'), ...get)).stdout;
  };
  t.is((await schedule(join(lab.data, 'backups'))).code, 0);
  const working = await stored();
  t.regex(working, /"directory":".*backups"/);
  t.regex((await schedule(key)).stderr, /cluster\.key is a file; name a folder/);
  const failed = await schedule(join(key, 'below'), '--keep', '3', '--at', '@hourly');
  t.like(failed, { code: 1, stdout: '' });
  t.regex(failed.stderr, /no backup was written to .*below: .*; the schedule is unchanged/);
  t.is(await stored(), working);
}

needs(FULL_LAB, canMakeFullLab())(
  "commands find the machine's node, doctor examines it while stopped, and an emptied data directory starts no new cluster",
  async (t) => {
    t.timeout(900_000);
    const lab = await createQuickLab({ runtime: 'process' });
    const directory = join(lab.data, 'node');
    const file = join(directory, 'settings.yaml');
    const kontiki = (...args: string[]): Promise<Output> => lab.tool(...args, '--data', directory);
    t.teardown(async () => {
      await kontiki('down');
      await lab.close();
    });
    const up = await kontiki(
      'up',
      '--host',
      '127.0.0.1',
      '--port',
      String(lab.port),
      '--name',
      'a',
      '--runtime',
      'process',
    );
    t.is(up.code, 0, up.stderr);
    t.regex(up.stdout, /reboot +run '.* up --data .*' after a reboot/);

    // Shell commands that simulate a machine without systemd, with this directory mounted at /var/lib/kontiki.
    const machine = `mount -t tmpfs none /run; mount -t tmpfs none /var/lib; mkdir /var/lib/kontiki; mount --bind ${directory} /var/lib/kontiki`;
    const commands = ['status', 'upgrade --plan'].map((words) => `${process.execPath} ${MAIN} ${words}`).join('; ');
    const found = await lab.exec(
      'unshare',
      '--mount',
      'sh',
      '-ec',
      `${machine}; cd /var; unset KONTIKI_SYSTEMD; ${commands}`,
    );
    t.regex(found.stdout, /^leader a[^]*\n1 +a +leader/, found.stderr);

    await failedScheduleChangesNothing(t, kontiki, lab);

    await kontiki('down');
    t.regex((await kontiki('status')).stdout, /^a is not ready: it is not running; '.* up --data .*' starts it$/m);
    const settings = readFileSync(file, 'utf8');
    writeFileSync(file, settings.replaceAll('127.0.0.1', '192.0.2.77'));
    const doctor = await kontiki('doctor', '--quiet');
    t.regex(doctor.stdout, /^this machine\n[^]*✘ address +this machine no longer has the address 192\.0\.2\.77/);
    t.regex(doctor.stdout, /✘ node +this machine's node is not running/);

    // Simulate a supervisor that starts the node with other settings in the middle of `join --anew`.
    const others = join(lab.data, 'others.yaml');
    for (const path of [file, others]) writeFileSync(path, settings);
    const undo = await configureStoppedNodeToJoin({ directory, file }, 'server', {
      server: 'https://127.0.0.1:1',
      token: 'none',
    });
    archiveMembershipFiles(directory);
    const start = [process.execPath, MAIN, 'server', '--data', directory, '--config', others];
    t.regex((await lab.exec('timeout', '60', ...start)).stderr, /waiting to rejoin its cluster/);

    await undo();
    t.regex(
      (await lab.exec('env', 'KONTIKI_INSTALLED=1', 'timeout', '60', ...start)).stderr,
      /the data directory is empty/,
    );
    t.regex((await kontiki('up')).stderr, /has none of its data/);
    t.false(existsSync(join(directory, 'identity.json')));
  },
);
