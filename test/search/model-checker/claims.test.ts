/** The production controller of claims takes part in the search, so a deleted claim goes once no Pod uses it. */
import test from 'ava';
import { searchStory, workloadWith } from './support.ts';

const CLAIM = {
  metadata: { name: 'data' },
  spec: { accessModes: ['ReadWriteOnce'], resources: { requests: { storage: '1Mi' } } },
};
const target = 'StatefulSet/web';
const setWith = (persistentVolumeClaimRetentionPolicy: object) =>
  workloadWith({ kind: 'StatefulSet', spec: { volumeClaimTemplates: [CLAIM], persistentVolumeClaimRetentionPolicy } });
const gone = (name: string) => ({ do: 'wait', target: `PersistentVolumeClaim/${name}`, until: '"deleted"' }) as const;

test.serial('a StatefulSet with whenScaled: Delete shrinks and grows again, with any lag', async (t) => {
  const steps = [0, 1].map((replicas) => ({ do: 'scale', target, replicas }) as const);
  t.is((await searchStory({ setup: [setWith({ whenScaled: 'Delete' })], steps, lag: Infinity })).result, 'holds');
});

test.serial('the claim of a StatefulSet with whenDeleted: Delete goes, and the set can return', async (t) => {
  const set = setWith({ whenDeleted: 'Delete' });
  const steps = [{ do: 'delete', target }, gone('data-web-0'), { do: 'apply', objects: [set] }] as const;
  t.is((await searchStory({ setup: [set], steps })).result, 'holds');
});

test.serial('a deleted claim stays as long as a Pod uses it', async (t) => {
  const pod = { volumes: [{ name: 'data', persistentVolumeClaim: { claimName: 'data' } }] };
  const setup = [{ apiVersion: 'v1', kind: 'PersistentVolumeClaim', ...CLAIM }, workloadWith({ pod })];
  const deletion = { do: 'delete', target: 'PersistentVolumeClaim/data' } as const;
  t.regex((await searchStory({ setup, steps: [deletion, gone('data')] })).result, /^waits: /);
  const steps = [deletion, { do: 'delete', target: 'Deployment/web' }, gone('data')] as const;
  t.is((await searchStory({ setup, steps })).result, 'holds');
});

test.serial('a claim is bound in a story that waits for that', async (t) => {
  const bound = {
    do: 'wait',
    target: 'PersistentVolumeClaim/data-web-0',
    until: '{"status":{"phase":"Bound"}}',
  } as const;
  const { result, model } = await searchStory({ steps: [{ do: 'apply', objects: [setWith({})] }, bound] });
  t.is(result, 'holds');
  t.deepEqual([...model.tally.unmodelled], []);
});

test.serial("a Pod waits if none of the story's volumes suits its claim", async (t) => {
  const resultOf = async (storage: string): Promise<string> => {
    const common = { storageClassName: 'manual', accessModes: ['ReadWriteOnce'] };
    const volume = { metadata: { name: 'disk' }, spec: { ...common, capacity: { storage }, hostPath: { path: '/a' } } };
    const spec = { volumeClaimTemplates: [{ ...CLAIM, spec: { ...CLAIM.spec, ...common } }] };
    const setup = [
      { apiVersion: 'v1', kind: 'PersistentVolume', ...volume },
      workloadWith({ kind: 'StatefulSet', spec }),
    ];
    return (await searchStory({ setup })).result;
  };
  t.regex(await resultOf('1Ki'), /^converges: .*unbound/);
  t.is(await resultOf('1Mi'), 'holds');
});
