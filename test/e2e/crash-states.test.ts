/** `kontiki lab run` with `crashStates`, on a real node with real file systems. The Pod is a process, and needs no image. */
import { existsSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import test from 'ava';
import { missingHere } from '#src/volumes/process/devices/device.ts';
import { background, canMakeFullLab, createLab, eventually, FULL_LAB, type Lab, MAIN } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';

const isPossible = canMakeFullLab() && missingHere() === undefined;
const serially = needs(`${FULL_LAB}, FUSE and loop devices`, isPossible, { serial: true });

/**
 * The store has its numbers on one claim, and an index of them on another. It must sync a number before its entry in the
 * index, which only a cut of both claims at one moment can show. The init container removes a lock that each write leaves.
 */
const EXPERIMENT = `
application: { apply: store.yaml }
client:
  write: |
    set -e
    test -e $KONTIKI_VOLUME_SCRATCH/started || { mkdir $KONTIKI_VOLUME_DATA/lock; touch $KONTIKI_VOLUME_SCRATCH/started; }
    echo $N >$KONTIKI_VOLUME_DATA/$N; touch $KONTIKI_VOLUME_INDEX/n$N.new
    $FIRST $KONTIKI_VOLUME_DATA/$N
    mv $KONTIKI_VOLUME_INDEX/n$N.new $KONTIKI_VOLUME_INDEX/$N; sync $KONTIKI_VOLUME_INDEX $KONTIKI_VOLUME_DATA/$N
  read: cd $KONTIKI_VOLUME_DATA && cat $(ls $KONTIKI_VOLUME_INDEX | grep -x '[0-9]*')
crashStates: { target: pod/store, container: store, writes: 1, commits: late }
expect: { recovery: 3s }
variants:
  - { name: data-first, values: { FIRST: sync } }
  - { name: index-first, values: { FIRST: ':' } }
`;

const claim = (name: string, storage: string): object => ({
  apiVersion: 'v1',
  kind: 'PersistentVolumeClaim',
  metadata: { name },
  spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage } } },
});
const container = (name: string, command: string): object => ({
  name,
  image: 'none',
  command: ['sh', '-c', command],
  volumeMounts: ['data', 'index', 'scratch'].map((volume) => ({
    name: volume,
    mountPath: `/${volume}`,
    ...(volume === 'data' && { subPath: 'store' }),
  })),
});
const POD = {
  apiVersion: 'v1',
  kind: 'Pod',
  metadata: { name: 'store' },
  spec: {
    volumes: [
      ...['data', 'index'].map((name) => ({ name, persistentVolumeClaim: { claimName: name } })),
      { name: 'scratch', emptyDir: {} },
    ],
    initContainers: [container('unlock', 'rm -rf $KONTIKI_VOLUME_DATA/lock')],
    containers: [container('store', 'exec sleep 900')],
  },
};

let lab: Lab;
let folder: string;
const at = (name: string): string => join(folder, name);
const kept = (): string => at('findings/experiment-index-first-seed-1');

test.before(async () => {
  if (!isPossible) return;
  lab = await createLab({ runtime: 'process', env: { DOCKER_HOST: 'unix:///nonexistent' } });
  folder = mkdtempSync(join(tmpdir(), 'kontiki-crash-states-'));
  writeFileSync(at('experiment.yaml'), EXPERIMENT);
  const manifests = [claim('data', '20Mi'), claim('index', '1Gi'), POD];
  writeFileSync(at('store.yaml'), manifests.map((one) => JSON.stringify(one)).join('\n---\n'));
});

test.after.always(async () => {
  if (!isPossible) return;
  await lab.close();
  rmSync(folder, { recursive: true, force: true });
});

serially('a store that syncs its two claims in the wrong order fails, and in the right order it passes', async (t) => {
  t.timeout(300_000);
  const outputs = ['--findings', at('findings'), '--junit', at('junit.xml'), '--html', at('report.html')];
  const { code, stdout, stderr } = await lab.tool('lab', 'run', at('experiment.yaml'), ...outputs);
  t.regex(stdout, /^✔ experiment, data-first: no bad state in all \d+ crash states of 1 recording$/m, stderr);
  t.regex(
    stdout,
    /^✘ experiment, index-first: after the power cut at flush \d+ of \d+, during the write of 1, .*'read' fails/m,
  );
  t.regex(stdout, /^ +1 \(claim index\) is new, with 0 bytes$/m);
  t.regex(stdout, /^ +create 1 \(claim index\)/m);
  t.notRegex(stdout, /create store \(claim data\)/, "the subPath is the kubelet's");
  t.true(stdout.includes(`lab replay ${kept()} --hold\n`));
  t.is(code, 1);
  t.is(readFileSync(at('junit.xml'), 'utf8').match(/<failure /g)?.length, 1);
  t.regex(readFileSync(at('report.html'), 'utf8'), /✘ experiment, index-first: [^]*1 \(claim index\) is new/);
});

serially('the kept state shows its finding again', async (t) => {
  t.timeout(200_000);
  const { code, stdout } = await lab.tool('lab', 'replay', kept());
  t.is(code, 1, stdout);
});

serially('one command starts the Pod on the kept state, and Ctrl-C removes its cluster', async (t) => {
  t.timeout(200_000);
  const held = background(lab, process.execPath, MAIN, 'lab', 'replay', kept(), '--hold');
  t.teardown(held.stop);
  await eventually('the Pod is held', 120_000, () => Promise.resolve(held.output().includes('Ctrl-C')));
  const [, kubeconfig = ''] = /KUBECONFIG=(\S+)/.exec(held.output()) ?? [];
  const list = 'echo $(ls $KONTIKI_VOLUME_INDEX $KONTIKI_VOLUME_DATA | grep -v :)';
  await eventually('the index has the entry, and the data is missing', 30_000, async () => {
    const { stdout } = await lab.kubectl('--kubeconfig', kubeconfig, 'exec', 'store', '--', 'sh', '-c', list);
    return stdout.split(/\s+/).filter((name) => name === '1').length === 1;
  });
  t.deepEqual([await held.end('SIGINT'), existsSync(kubeconfig)], [130, false]);
});
