/**
 * A small operator without libraries, for Node 18 or later. Each Database gets a Secret and a ConfigMap, which the garbage collector
 * removes with it. MISTAKE=checks-only-secret plants a bug.
 */
import { randomUUID } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { request } from 'node:https';
import { createInterface } from 'node:readline';
import { json } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';

// The kubeconfigs of `kontiki lab` and `kontiki run` are JSON. The first has a token, the second a certificate.
const { clusters, users } = JSON.parse(readFileSync(process.env.KUBECONFIG, 'utf8'));
const { cluster } = clusters[0];
const { user } = users[0];
const decoded = (text) => text && atob(text);
const access = {
  ca: decoded(cluster['certificate-authority-data']),
  cert: decoded(user['client-certificate-data']),
  key: decoded(user['client-key-data']),
  headers: { 'content-type': 'application/json', ...(user.token && { authorization: `Bearer ${user.token}` }) },
};

function send(method, path, body) {
  return new Promise((resolve, reject) => {
    request(cluster.server + path, { ...access, method }, resolve)
      .on('error', reject)
      .end(body && JSON.stringify(body));
  });
}

/** Returns false if the object exists already. */
async function create(path, object) {
  const response = await send('POST', path, object);
  const { message } = await json(response);
  if (response.statusCode === 201 || response.statusCode === 409) return response.statusCode === 201;
  throw new Error(`POST ${path}: ${message}`);
}

async function reconcile({ apiVersion, kind, metadata: { namespace, name, uid }, spec }) {
  const base = `/api/v1/namespaces/${namespace}`;
  const metadata = { name, ownerReferences: [{ apiVersion, kind, name, uid }] };
  const isNew = await create(`${base}/secrets`, { metadata, stringData: { password: randomUUID() } });
  if (!isNew && process.env.MISTAKE === 'checks-only-secret') return;
  await create(`${base}/configmaps`, { metadata, data: spec });
}

// A new watch begins with all existing objects, so starting again also repeats whatever has failed.
for (; ; await sleep(500)) {
  let watch;
  try {
    watch = await send('GET', '/apis/example.com/v1/databases?watch=true');
    for await (const line of createInterface({ input: watch })) {
      const { type, object } = JSON.parse(line);
      if (type === 'ADDED' || type === 'MODIFIED') await reconcile(object);
    }
  } catch (error) {
    console.error(error.message);
    watch?.destroy();
  }
}
