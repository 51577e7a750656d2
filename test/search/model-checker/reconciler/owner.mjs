/** Creates the objects of $OBJECTS, lets a bound claim grow, and writes all that it can read in their namespace to $READ. */
import { writeFileSync } from 'node:fs';
import { createInterface } from 'node:readline';

const objects = JSON.parse(process.env.OBJECTS);
const names = process.env.KINDS.split(',');
const lines = createInterface(process.stdin)[Symbol.asyncIterator]();

async function exchange(message) {
  if (message !== undefined) console.log(`kontiki ${JSON.stringify(message)}`);
  return JSON.parse((await lines.next()).value ?? process.exit());
}

async function call(method, path, body) {
  const answer = await exchange({ method, path, body, live: true });
  if (answer.abort || (answer.code >= 400 && answer.code !== 409)) throw new Error(answer.body?.message);
  return answer.body;
}

function pathOf(name) {
  const { apiVersion, namespaced, resource } = kinds.find(({ kind }) => kind === name);
  return `/${apiVersion === 'v1' ? 'api' : 'apis'}/${apiVersion}${namespaced ? '/namespaces/shop' : ''}/${resource}`;
}

/** The story creates a Lease with the name of each. */
const ACTS = {
  async create() {
    for (const object of objects) await call('POST', pathOf(object.kind), object);
  },
  grow: () => call('PATCH', `${pathOf('PersistentVolumeClaim')}/data-db-0`, JSON.parse(process.env.GROWTH)),
  async read() {
    const all = [];
    for (const name of names) all.push(...(await call('GET', pathOf(name))).items);
    writeFileSync(process.env.READ, JSON.stringify(all));
  },
};

const { kinds } = (await exchange()).start;
let asked = await exchange({ for: { apiVersion: 'coordination.k8s.io/v1', kind: 'Lease' } });
for (;;) {
  const done = await ACTS[asked.reconcile.name]().then(
    () => ({}),
    (error) => ({ error: error.message }),
  );
  asked = await exchange({ done });
}
