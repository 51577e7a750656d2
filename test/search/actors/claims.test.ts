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
