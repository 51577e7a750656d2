/** What a reconciler reads at the end of the calm run, beside what a real node makes of the same objects. */
import { appendFileSync, existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import ava from 'ava';
import { parse } from 'yaml';
import type { KubeObject } from '#src/api/object.ts';
import { stopLineProcesses } from '#src/drivers/experiment/line-process.ts';
import { RandomNamePatterns } from '#src/lab/controllers/names.ts';
import { normalizeClusterSnapshot } from '#src/lab/controllers/state.ts';
import { loadActorsSimWorld } from '#src/lab/real/simulation/worlds.ts';
import type { ObservedObject } from '#src/lab/story/pretended-nodes.ts';
import { ACTOR_STORY_DEFAULTS, type ActorStory } from '#src/search/model-checker/story.ts';
import { fileWith, removeFolder } from '#test/lab/story/play.ts';
import { canMakeFullLab, createLab, eventually, FULL_LAB } from '#test/support/lab.ts';
import { needs } from '#test/support/needs.ts';

const OBJECTS = parse(readFileSync(join(import.meta.dirname, 'owned.yaml'), 'utf8')) as KubeObject[];
const DERIVED_KINDS = ['ReplicaSet', 'ControllerRevision', 'PersistentVolumeClaim', 'Endpoints', 'EndpointSlice'];
const KINDS = [...new Set(OBJECTS.map(({ kind }) => kind)), ...DERIVED_KINDS].join();
const GROWTH = JSON.stringify({ spec: { resources: { requests: { storage: '128Mi' } } } });

/** These must be there, but their values are a cluster's own choice or setting. */
const CHOSEN =
  /\.(?:nodeName|nodePort|containerID|imageID|volumeName|token|ca\.crt|tolerationSeconds)$|selected-node$|matchFields|currentMetrics/;

ava.after.always(removeFolder);

async function readInSearch(): Promise<ObservedObject[]> {
  const env = { OBJECTS: JSON.stringify(OBJECTS), KINDS, GROWTH, READ: fileWith('[]', 'json') };
  const story: ActorStory = {
    ...ACTOR_STORY_DEFAULTS,
    name: 'owner',
    nodes: 1,
    setup: [],
    steps: ['create', 'grow', 'read'].map((name) => ({
      do: 'apply',
      objects: [{ apiVersion: 'coordination.k8s.io/v1', kind: 'Lease', metadata: { name } }],
    })),
    reconciler: {
      command: [process.execPath, 'owner.mjs'],
      directory: import.meta.dirname,
      env,
      faults: [],
      ignore: [],
    },
  };
  // Making the model plays the calm run.
  await loadActorsSimWorld({}, [story])
    .begin(story, () => undefined)
    .finally(stopLineProcesses);
  return JSON.parse(readFileSync(env.READ, 'utf8')) as ObservedObject[];
}

/** Returns a line for each field of each side, without times, uids, addresses and generated names. */
function linesOf(sides: ObservedObject[][]): Set<string>[] {
  const isOwn = ({ metadata }: ObservedObject): boolean => (metadata.namespace ?? metadata.name).startsWith('shop');
  const snapshots = sides.map((all) => ({ objects: all.filter(isOwn), created: [], deleted: [] }));
  const names = new RandomNamePatterns(snapshots);
  return snapshots.map((snapshot) => {
    const lines = [...normalizeClusterSnapshot(snapshot, names)].flatMap(([object, { fields }]) =>
      [...fields].map(([path, values]) => `${object} ${path} ${CHOSEN.test(path) ? '' : values.join()}`),
    );
    return new Set(lines);
  });
}

needs(`${FULL_LAB}, FUSE`, canMakeFullLab() && existsSync('/dev/fuse'))(
  'a reconciler reads the same in the calm run as on a real cluster, for each kind that it owns',
  async (t) => {
    t.timeout(900_000);
    const modelled = await readInSearch();
    const lab = await createLab({ runtime: 'process', nodes: 1 });
    t.teardown(lab.close);
    t.is((await lab.up()).code, 0);
    t.is((await lab.kontiki('down')).code, 0);
    appendFileSync(join(lab.data, 'n1.yaml'), '\nnetwork: { loadBalancer: [192.0.2.64/28] }\n');
    const up = await lab.up();
    t.is(up.code, 0, up.stderr);
    const kubectl = (...args: string[]) => lab.kubectl('--namespace', 'shop', ...args);
    const created = await kubectl('create', '-f', fileWith({ apiVersion: 'v1', kind: 'List', items: OBJECTS }, 'json'));
    t.is(created.code, 0, created.stderr);
    await eventually(
      'the claim is bound, and may grow',
      60_000,
      async () => (await kubectl('patch', 'pvc', 'data-db-0', '-p', GROWTH)).code === 0,
    );
    await eventually('its volume has grown', 60_000, async () => (await kubectl('get', 'pv')).stdout.includes('128Mi'));
    // Without the capability SYS_RESOURCE, a file system grows only when it is mounted again.
    t.is((await kubectl('delete', 'pod', 'db-0', '--now')).code, 0);
    const compared = await eventually('both have the same fields', 150_000, async () => {
      const { items } = JSON.parse((await kubectl('get', KINDS, '-o', 'json')).stdout) as { items: ObservedObject[] };
      const [search, cluster] = linesOf([modelled, items]) as [Set<string>, Set<string>];
      const differences = [...search.symmetricDifference(cluster)]
        .sort()
        .map((line) => `${search.has(line) ? 'search' : 'cluster'}: ${line}`);
      if (differences.length > 0) throw new Error(differences.join('\n'));
      return [...search];
    });
    t.deepEqual(new Set(compared.map((line) => line.split('/')[0])), new Set(KINDS.split(',')));
  },
);
