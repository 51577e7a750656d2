/** The shipped job files on real engines. Each must leave the runs that one machine plays. */
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ExecutionContext } from 'ava';
import { findProgram } from '#src/drivers/system/commands.ts';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import { canMakeFullLab, canMakeNetns, createLab, eventually, FULL_LAB, MAIN, PROJECT } from '#test/support/lab.ts';
import { loseMachine } from '#test/support/lost-machine.ts';
import { needs } from '#test/support/needs.ts';
import { kontiki, SMALL_EXPERIMENT } from './commands.ts';

const JOBS = join(PROJECT, 'cluster-config/jobs');

/** Returns a folder with the experiment and the command `kontiki`. */
function folderWith(t: ExecutionContext, experiment: string): string {
  const folder = mkdtempSync(join(tmpdir(), 'kt-jobs-'));
  t.teardown(() => rmSync(folder, { recursive: true }));
  writeFileSync(join(folder, 'experiment.yaml'), experiment);
  writeFileSync(join(folder, 'kontiki'), `#!/bin/sh\nexec "${process.execPath}" "${MAIN}" "$@"\n`, { mode: 0o755 });
  return folder;
}

async function assertAsOneMachine(t: ExecutionContext, folder: string): Promise<void> {
  const compare = (flag: string, name: string) =>
    kontiki('lab', 'compare', join(folder, 'experiment.yaml'), flag, join(folder, name));
  const merged = await compare('--merge', 'results');
  t.is(merged.code, 0, merged.text);
  t.deepEqual(merged, await compare('--results', 'alone'));
}

const hasSlurm =
  canMakeNetns() && ['slurmctld', 'slurmd', 'sbatch', 'munged'].every((name) => findProgram(name) !== undefined);
needs('root, namespaces and Slurm', hasSlurm, { serial: true })('a job array of Slurm plays all shards', async (t) => {
  t.timeout(300_000);
  const folder = folderWith(t, SMALL_EXPERIMENT);
  const namespaces = ['--net', '--uts', '--pid', '--fork', '--mount-proc', '--kill-child'];
  const submit = ['sbatch', '--wait', '--array=1-2', join(JOBS, 'slurm.sh'), 'lab', 'run', 'experiment.yaml'];
  const { status, stderr } = spawnSync(
    'unshare',
    [...namespaces, 'sh', join(import.meta.dirname, 'one-node-slurm.sh'), ...submit],
    {
      cwd: folder,
      env: { ...process.env, SHARDS: '2', PATH: `${folder}:${process.env['PATH']}:/usr/sbin` },
      encoding: 'utf8',
      timeout: 120_000,
      killSignal: 'SIGKILL',
    },
  );
  t.is(status, 0, stderr);
  await assertAsOneMachine(t, folder);
});

needs(missingHere() ?? `${FULL_LAB}, FUSE and loop devices`, missingHere() === undefined && canMakeFullLab(), {
  serial: true,
})('an Indexed Job goes on with the shard of a lost node where it has stopped', async (t) => {
  t.timeout(900_000);
  const folder = folderWith(t, `${SMALL_EXPERIMENT}rules: ./rules.mjs\nsafety: { seeds: 0 }`);
  // It is loaded for each run, and holds each shard before its second.
  writeFileSync(
    join(folder, 'rules.mjs'),
    `import { existsSync } from 'node:fs';
      import { setTimeout } from 'node:timers/promises';
      while (globalThis.hasPlayed && !existsSync('${folder}/go')) await setTimeout(200);
      globalThis.hasPlayed = true;
      export default { stands: () => true };`,
  );
  const lab = await createLab({ runtime: 'process', times: { podEvictionMs: 2000 } });
  t.teardown(() => lab.close());
  t.like(await lab.up(), { code: 0 });
  await lab.kubectl(
    'create',
    'configmap',
    'experiment',
    ...['experiment.yaml', 'rules.mjs'].map((name) => `--from-file=${folder}/${name}`),
  );
  // Such small Pods would all fit on one node.
  const spread = {
    maxSkew: 1,
    topologyKey: 'kubernetes.io/hostname',
    whenUnsatisfiable: 'DoNotSchedule',
    nodeTaintsPolicy: 'Honor',
    labelSelector: { matchLabels: { 'job-name': 'experiment' } },
  };
  // Host processes find their volumes by variables, and the three nodes share one machine's cores.
  const manifests = readFileSync(join(JOBS, 'kubernetes.yaml'), 'utf8')
    .replaceAll('100', '3')
    .replace('cpu: 1, memory: 1Gi', 'cpu: 100m')
    .replace('restartPolicy: Never', `$&\n      topologySpreadConstraints: [${JSON.stringify(spread)}]`)
    .replace('storage: 1Gi', 'storage: 32Mi')
    .replace('exec kontiki lab run /experiment', `exec ${folder}/kontiki lab run $KONTIKI_VOLUME_EXPERIMENT`)
    .replace('--results /results', '--results $KONTIKI_VOLUME_RESULTS');
  t.like(await lab.apply(manifests), { code: 0 });
  const inResults = (command: string) =>
    lab.kubectl('exec', 'experiment-results', '--', 'sh', '-c', `cd "$KONTIKI_VOLUME_RESULTS" && ${command}`);
  await eventually('each shard has stored a run', 60_000, async () => {
    if ((await inResults('ls runs/*.json | wc -l')).stdout.trim() === '3') return true;
    throw new Error((await lab.kubectl('get', 'pods')).stdout + (await lab.kubectl('logs', '-l', 'job-name')).stdout);
  });

  const get = async (path: string, ...what: string[]) =>
    (await lab.kubectl('get', ...what, '-o', `jsonpath={${path}}`)).stdout;
  const kept = await get('.spec.nodeName', 'pod/experiment-results');
  const lost = (await get('.items[*].spec.nodeName', 'pods', '-l', 'job-name'))
    .split(' ')
    .find((node) => node !== kept)!;
  t.log((await lab.kubectl('get', 'pods', '-o', 'wide')).stdout);
  loseMachine(lab, lost);
  writeFileSync(join(folder, 'go'), '');
  await eventually('the Job is complete', 40_000, async () => {
    if ((await get('.status.completedIndexes', 'job/experiment')) === '0-2') return true;
    throw new Error((await lab.kubectl('get', 'pods,jobs', '-o', 'wide')).stdout);
  });

  let logs = '';
  for (const pod of (await get('.items[*].metadata.name', 'pods', '--field-selector=status.phase=Succeeded')).split(
    ' ',
  ))
    logs += (await lab.kubectl('logs', pod)).stdout;
  t.regex(logs, /is complete: 2 runs, 1 of them new/);
  const volume = (await inResults('pwd')).stdout.trim();
  t.like(await lab.kubectl('cp', `experiment-results:${volume}`, join(folder, 'results')), { code: 0 });
  await assertAsOneMachine(t, folder);
});
