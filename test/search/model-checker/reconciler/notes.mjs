/** A reconciler that gives each ConfigMap with the label `note` a Secret of its name. $HABIT adds a mistake, or something unusual. */
import { hash, randomUUID } from 'node:crypto';
import { createInterface } from 'node:readline';

const HABIT = process.env.HABIT;
const CONFIG_MAP = { apiVersion: 'v1', kind: 'ConfigMap' };
const SECRET = { apiVersion: 'v1', kind: 'Secret' };
const MAPS = '/api/v1/namespaces/default/configmaps';
const SECRETS = '/api/v1/namespaces/default/secrets';
const SETS = '/apis/apps/v1/namespaces/default/statefulsets';
const ROLES = '/apis/rbac.authorization.k8s.io/v1/clusterroles';
const lines = createInterface(process.stdin)[Symbol.asyncIterator]();
let patchCount = 0;
const remembered = new Set();
/** The notes whose Secret it has created, and not seen yet. */
const expected = new Set();

async function exchange(message) {
  if (message !== undefined) console.log(`kontiki ${JSON.stringify(message)}`);
  return JSON.parse((await lines.next()).value ?? process.exit());
}

async function call(method, path, body, contentType) {
  const answer = await exchange({ method, path, body, contentType });
  if (answer.abort || (answer.code >= 400 && answer.code !== 404)) throw new Error(answer.body?.message);
  return answer.code === 404 ? undefined : answer.body;
}

const annotate = (name, annotations) => call('PATCH', `${MAPS}/${name}`, { metadata: { annotations } });

const listMapNames = async () => (await call('GET', MAPS)).items.map(({ metadata }) => metadata.name);

/** Each returns true to be called again after a while. */
const BEFORE_SECRET = {
  logs: () => console.log('{"method":"a line of a logger"}'),
  stamps: ({ metadata }) => annotate(metadata.name, { seen: new Date().toISOString().replace(/\.\d+/, '') }),
  'stamps-precisely': ({ metadata }) => annotate(metadata.name, { seen: new Date().toISOString() }),
  'stamps-once': ({ metadata }) =>
    annotate(metadata.name, { seen: metadata.annotations?.seen ?? new Date().toISOString() }),
  'stamps-unwatched': () =>
    call('PATCH', '/api/v1/namespaces/default', { metadata: { annotations: { seen: new Date().toISOString() } } }),
  counts: ({ metadata }) => annotate(metadata.name, { count: `${Number(metadata.annotations?.count ?? 0) + 1}` }),
  async 'stamps-template'({ metadata: { name, uid } }) {
    const labels = { name };
    const annotations = { at: new Date().toISOString().replace(/\.\d+/, '') };
    const template = { metadata: { labels, annotations }, spec: { containers: [{ name, image: 'app:1' }] } };
    const metadata = { name, ownerReferences: [{ ...CONFIG_MAP, name, uid, controller: true }] };
    const set = { metadata, spec: { replicas: 0, selector: { matchLabels: labels }, template } };
    if ((await call('PATCH', `${SETS}/${name}`, set)) === undefined) await call('POST', SETS, set);
  },
  async 'reorders-ports'({ metadata: { name, uid, annotations } }) {
    const path = '/api/v1/namespaces/default/services';
    const ports = (annotations?.begun ? [2, 1] : [1, 2]).map((port) => ({ name: `p${port}`, port }));
    await annotate(name, { begun: 'yes' });
    const metadata = { name, ownerReferences: [{ ...CONFIG_MAP, name, uid }] };
    if ((await call('GET', `${path}/${name}`)) === undefined)
      await call('POST', path, { metadata, spec: { type: 'NodePort', ports } });
  },
  async 'owns-elsewhere'({ metadata: { name, uid } }) {
    const path = SECRETS.replace('default', 'kube-system');
    const metadata = { name, ownerReferences: [{ ...CONFIG_MAP, name, uid }] };
    if ((await call('GET', `${path}/${name}`)) === undefined) await call('POST', path, { metadata });
  },
  lists: async ({ metadata }) => annotate(metadata.name, { all: (await listMapNames()).join() }),
  'sorts-list': async ({ metadata }) =>
    annotate(metadata.name, { all: (await listMapNames()).sort((a, b) => a.localeCompare(b)).join() }),
  async 'needs-issuer'({ metadata }) {
    if (metadata.annotations?.signed !== undefined) return;
    if ((await call('GET', `${SECRETS}/issuer`)) === undefined) throw new Error('secrets "issuer" not found');
    await annotate(metadata.name, { signed: 'yes' });
  },
  async 'sends-null'() {
    const path = '/apis/example.com/v1/namespaces/default/widgets/w';
    await call('PUT', path, { ...(await call('GET', path)), spec: { parts: null } });
  },
  'gives-up': () => Promise.reject(new Error('no licence')),
  'tests-version'({ metadata: { name, resourceVersion } }) {
    const condition = { op: 'test', path: '/metadata/resourceVersion', value: resourceVersion };
    return call(
      'PATCH',
      `${MAPS}/${name}`,
      [condition, { op: 'add', path: '/data', value: { a: 'b' } }],
      'application/json-patch+json',
    );
  },
  polls: () => true,
  'reads-nodes': async () => (await call('GET', '/api/v1/nodes')).items[0].status.addresses[0].address,
  async 'guards-version'({ metadata: { resourceVersion } }) {
    const path = '/api/v1/namespaces/kube-public';
    const { seen = 0 } = (await call('GET', path)).metadata.annotations ?? {};
    if (Number(resourceVersion) < Number(seen)) throw new Error('stale');
    await call('PATCH', path, { metadata: { annotations: { seen: resourceVersion } } });
  },
  async 'needs-default'({ data }) {
    if (data?.size !== '1') throw new Error('no size');
  },
  async 'awaits-pod'({ metadata: { name } }) {
    const path = '/api/v1/namespaces/default/pods';
    const spec = { restartPolicy: 'Never', containers: [{ name, image: 'a', ports: [{ containerPort: 80 }] }] };
    if ((await call('GET', `${path}/${name}`)) === undefined) await call('POST', path, { metadata: { name }, spec });
    while ((await call('GET', `${path}/${name}`))?.status.phase !== 'Running');
  },
  async 'awaits-quota'({ metadata: { name } }) {
    const path = '/api/v1/namespaces/default/resourcequotas';
    const quota =
      (await call('GET', `${path}/${name}`)) ??
      (await call('POST', path, { metadata: { name }, spec: { hard: { pods: '1' } } }));
    if (quota.status?.used === undefined) throw new Error('not counted yet');
  },
  async 'scales-and-evicts'() {
    const scale = await call('GET', `${SETS}/db/scale`);
    if (scale.spec.replicas !== 2) await call('PUT', `${SETS}/db/scale`, { ...scale, spec: { replicas: 2 } });
    await call('POST', '/api/v1/namespaces/default/pods/lone/eviction', {
      apiVersion: 'policy/v1',
      kind: 'Eviction',
      metadata: { name: 'lone' },
    });
  },
  async 'deletes-namespace'() {
    const path = '/api/v1/namespaces/tenant';
    if ((await call('GET', path))?.status.phase === 'Active') await call('DELETE', path);
  },
  async 'reads-old-version'() {
    const path = '/apis/example.com/v1beta1/things/a';
    const thing = await call('GET', path);
    if (thing.apiVersion !== 'example.com/v1beta1') throw new Error(thing.apiVersion);
    await call('PUT', path, { ...thing, metadata: { ...thing.metadata, labels: { a: 'b' } } });
  },
  dials: () => Promise.reject(new Error('dial tcp: connection refused')),
  'reads-namespace': async () => (await call('GET', '/api/v1/namespaces/kube-system')).metadata,
  async 'owns-role'({ metadata: { name, uid } }) {
    const metadata = { name, ownerReferences: [{ ...CONFIG_MAP, name, uid }] };
    if ((await call('GET', `${ROLES}/${name}`)) === undefined) await call('POST', ROLES, { metadata });
  },
  events: () => call('POST', '/api/v1/namespaces/default/events', { message: randomUUID().length }),
  async expires({ metadata }) {
    if (Date.now() - Date.parse(metadata.creationTimestamp) > 1_800_000) await annotate(metadata.name, { old: 'yes' });
    return true;
  },
  toggles: ({ metadata }) => annotate(metadata.name, { on: metadata.annotations?.on === 'yes' ? 'no' : 'yes' }),
  finalizer: ({ metadata }) => call('PATCH', `${MAPS}/${metadata.name}`, { metadata: { finalizers: ['a.example/b'] } }),
  fails: () => Promise.reject(new Error('no licence')),
  async 'writes-and-fails'({ metadata }) {
    await annotate(metadata.name, { seen: 'yes' });
    throw new Error('no licence');
  },
  'reads-logs': () => call('GET', '/api/v1/namespaces/default/pods/a/log'),
  exits: () => process.exit(7),
  /** Like a selector, it is set once. So the end depends on when the user edits the note. */
  'keeps-first': ({ metadata: { name, annotations, resourceVersion }, data }) =>
    annotations?.first ??
    call('PATCH', `${MAPS}/${name}`, { metadata: { resourceVersion, annotations: { first: data?.b ?? 'none' } } }),
  /** It takes the note's present value for done, although it has copied an earlier one. */
  async 'loses-update'({ metadata: { name, annotations }, data }) {
    if (annotations?.done === (data?.b ?? 'none')) return;
    await annotate(name, { copy: data?.b ?? 'none' });
    const now = (await exchange({ method: 'GET', path: `${MAPS}/${name}`, live: true })).body;
    await annotate(name, { done: now?.data?.b ?? 'none' });
  },
  /** A kill between its two writes leaves the second one undone. */
  async 'skips-second'({ metadata: { name, annotations }, data }) {
    if (annotations?.first !== undefined) return;
    await annotate(name, { first: data?.b ?? 'none' });
    await annotate(name, { second: 'yes' });
  },
  async 'leaks-two'({ metadata: { name } }) {
    for (const own of [`${name}-1`, `${name}-2`])
      if ((await call('GET', `${ROLES}/${own}`)) === undefined) await call('POST', ROLES, { metadata: { name: own } });
  },
  async 'shares-role'() {
    if ((await call('GET', `${ROLES}/reader`)) === undefined)
      await call('POST', ROLES, { metadata: { name: 'reader' } });
  },
  async 'reads-managers'({ metadata: { managedFields } }) {
    if (!managedFields?.some(({ manager }) => manager === 'story')) throw new Error('nobody has written it');
  },
  /** It has a role while the note has no data. */
  async 'suspends-role'({ metadata: { name }, data }) {
    const exists = (await call('GET', `${ROLES}/${name}`)) !== undefined;
    if (exists && data !== undefined) await call('DELETE', `${ROLES}/${name}`);
    if (!exists && data === undefined) await call('POST', ROLES, { metadata: { name } });
  },
  /** It copies the note into its role only when it creates that. $FOLLOWS names a label that it keeps up to date. */
  async 'never-updates'({ metadata: { name }, data }) {
    const value = `${process.env.PREFIX ?? ''}${data?.b ?? 'none'}`;
    if ((await call('GET', `${ROLES}/${name}`)) === undefined)
      await call('POST', ROLES, { metadata: { name, labels: { first: value } } });
    if (process.env.FOLLOWS)
      await call('PATCH', `${ROLES}/${name}`, { metadata: { labels: { [process.env.FOLLOWS]: value } } });
  },
  /** The order of its operations differs from call to call. With $SAME_FIELD, it decides the result. */
  'shuffles-patch'({ metadata: { name, labels } }) {
    const operations = ['a', 'b'].map((value) => ({
      op: 'add',
      path: `/metadata/labels/${process.env.SAME_FIELD ?? value}`,
      value,
    }));
    if (labels.a ?? labels.same) return undefined;
    patchCount += 1;
    return call(
      'PATCH',
      `${MAPS}/${name}`,
      patchCount % 2 ? operations : operations.toReversed(),
      'application/json-patch+json',
    );
  },
  /** It polls until it has seen its Job's Pod run. With $PORT, that Pod listens. */
  async 'starts-runner'({ metadata: { name, annotations } }) {
    const jobs = '/apis/batch/v1/namespaces/default/jobs';
    const ports = process.env.PORT ? [{ containerPort: Number(process.env.PORT) }] : undefined;
    const spec = { template: { spec: { restartPolicy: 'Never', containers: [{ name, image: 'a', ports }] } } };
    if ((await call('GET', `${jobs}/${name}`)) === undefined) await call('POST', jobs, { metadata: { name }, spec });
    const { items } = await call('GET', '/api/v1/namespaces/default/pods');
    if (items.some(({ status }) => status.phase === 'Running')) await annotate(name, { started: 'yes' });
    return annotations?.started === undefined;
  },
  'creates-blindly': ({ metadata: { name } }) => call('POST', ROLES, { metadata: { name: `role-of-${name}` } }),
  'writes-guarded': ({ metadata: { name } }) => annotate(name, { guarded: 'yes' }),
  async 'needs-limit'({ data }) {
    if (data?.b === 'refused') throw new Error('the webhook lets no such note in');
  },
};

async function reconcile({ name }) {
  if (name === 'kube-root-ca.crt') return false;
  const map = await call('GET', `${MAPS}/${name}`);
  if (map === undefined && HABIT === 'remembers-children' && remembered.has(name))
    await call('DELETE', `${SECRETS}/${name}`);
  if (map === undefined || HABIT === 'idle' || (HABIT === 'remembers-work' && remembered.has(name))) return false;
  remembered.add(name);
  let requeues = false;
  for (const habit of HABIT?.split(',') ?? []) requeues = (await BEFORE_SECRET[habit]?.(map)) === true;
  const secrets = (await call('GET', `${SECRETS}?labelSelector=note=${name}`)).items;
  if (secrets.length > 0 || expected.has(name)) return requeues;
  await call('POST', SECRETS, await secretOf(map));
  if (HABIT === 'expects') expected.add(name);
  return requeues;
}

async function secretOf({ metadata: { name, uid } }) {
  const typo = {
    'owner-version': { apiVersion: 'v2' },
    'owner-kind': { kind: 'ConfigMaps' },
    'owner-name': { name: 'b' },
  }[HABIT];
  const owners = HABIT === 'no-owners' ? [] : [{ ...CONFIG_MAP, name, uid, controller: true, ...typo }];
  const ownerReferences = ['leaks', 'remembers-children'].includes(HABIT) ? undefined : owners;
  const naming = {
    'generates-name': { generateName: `${name}-` },
    expects: { generateName: `${name}-` },
    'random-name': { name: `${name}-${randomUUID().slice(0, 8)}` },
  }[HABIT];
  const password = HABIT === 'password' ? hash('sha1', `${(await exchange({ random: true })).seed}`) : 'a';
  return { metadata: { ...(naming ?? { name }), labels: { note: name }, ownerReferences }, stringData: { password } };
}

async function wakeOf({ object, type }) {
  const name = object.metadata.labels?.note;
  if (HABIT === 'writes-in-handler' && type === 'ADDED')
    await annotate(name, { handled: 'yes' }).catch(() => undefined);
  if (object.kind === 'ClusterRole') return object.metadata.name === 'a' ? [{ namespace: 'default', name: 'a' }] : [];
  if (object.kind === 'ConfigMap')
    return object.metadata.name === 'filtered' ? [] : [{ namespace: 'default', name: object.metadata.name }];
  expected.delete(name);
  return HABIT === 'maps-nothing' ? [] : [{ namespace: 'default', name }];
}

await exchange();
const isMapping = ['maps', 'maps-nothing', 'expects', 'filters', 'writes-in-handler', 'suspends-role'].includes(HABIT);
const watched = {
  deaf: [],
  filters: [SECRET, CONFIG_MAP],
  'suspends-role': [SECRET, { apiVersion: 'rbac.authorization.k8s.io/v1', kind: 'ClusterRole' }],
  'stamps-template': [SECRET, { apiVersion: 'apps/v1', kind: 'StatefulSet' }],
}[HABIT] ?? [SECRET];
const mutates = HABIT === 'needs-default' ? [CONFIG_MAP] : [];
const validates = ['needs-limit', 'writes-guarded'].includes(HABIT) ? [CONFIG_MAP] : [];
/** It refuses one value, and a second edit while the Secret is missing. */
async function validate({ validate: { data, metadata }, old, request: { userInfo } }) {
  const isOperator = userInfo.groups?.includes('system:serviceaccounts:notes');
  if (HABIT === 'writes-guarded')
    return isOperator === (metadata.annotations?.guarded !== undefined) ? {} : { error: 'not yours' };
  const isBusy = old !== undefined && (await call('GET', `${SECRETS}/${metadata.name}`)) === undefined;
  return data?.b === 'refused' || isBusy ? { error: 'not now' } : {};
}

const serviceAccount = process.env.ACCOUNT && { namespace: process.env.ACCOUNT, name: 'operator' };
let asked = await exchange({
  for: CONFIG_MAP,
  serviceAccount,
  mutates,
  validates,
  [isMapping ? 'watches' : 'owns']: watched,
});
for (;;) {
  while (asked.admit) asked = await exchange({ done: { patch: [{ op: 'add', path: '/data', value: { size: '1' } }] } });
  while (asked.validate) asked = await exchange({ done: await validate(asked).catch(() => ({})) });
  const done = asked.event
    ? { wake: await wakeOf(asked.event) }
    : await reconcile(asked.reconcile).then(
        (requeue) => ({ requeue }),
        (error) => ({ error: error.message, ...(HABIT === 'gives-up' && { requeue: false }) }),
      );
  asked = await exchange({ done });
}
