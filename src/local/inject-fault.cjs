/**
 * The client of /cluster/v1/faults, for `kontiki fault`, `startCluster` and experiments. It is CommonJS for the same
 * reason as src/index.cjs.
 */
const { request } = require('node:https');
const { createInterface } = require('node:readline');
const { json } = require('node:stream/consumers');
const { setTimeout: sleep } = require('node:timers/promises');
const { runCommandFault } = require('./command-fault.cjs');

const NO_FAULTS =
  "this cluster takes no faults; machines need 'faults: true' in each server's settings, and a local cluster of an earlier release needs a restart";
/** A node that is its own victim answers first, and gets its signal a moment later. */
const OWN_SIGNAL_MS = 300;
const POLL_MS = 500;
const ANSWER_MS = 15_000;
/** How long after its time a fault may take to end, which includes the start of a node. */
const END_MS = 120_000;

async function injectFault(cluster, fault, onNote) {
  const response = await send(cluster, { method: 'POST', body: JSON.stringify(fault) });
  const input = createInterface({ input: response });
  // A broken connection ends the lines early, which `next` reports.
  input.on('error', () => undefined);
  response.on('error', () => undefined).on('close', () => input.close());
  const lines = input[Symbol.asyncIterator]();
  const next = async (type) => {
    const { value } = await lines.next().catch(() => ({}));
    if (value === undefined)
      throw errorOf('the connection to the cluster broke; the fault ends by itself', 'POD_FAULT_NO_ANSWER');
    if (response.statusCode === 404) throw errorOf(NO_FAULTS, 'POD_FAULT_OFF');
    const said = JSON.parse(value);
    if (said.type === type) return said;
    if (said.type !== 'note')
      throw errorOf(said.message, typeof said.code === 'string' ? said.code : 'POD_FAULT_FAILED');
    onNote?.(said.text);
    return await next(type);
  };
  const { id, pods, nodes = [], forMs, warning, hitsSelf } = await next('began');
  if (hitsSelf) await sleep(OWN_SIGNAL_MS);
  const untilMs = Date.now() + forMs + END_MS;
  const { ended, endNow } =
    fault.kind === 'command'
      ? await runCommandFault({ ...fault, forMs }, cluster)
      : {
          ended: next('ended').then(
            ({ effects }) => effects,
            (error) => {
              const isListed = nodes.length > 0 && fault.kind !== 'drain';
              if (!isListed || error.code !== 'POD_FAULT_NO_ANSWER') throw error;
              return pollForEnd(cluster, { id, untilMs, error });
            },
          ),
          // If no node answers, the fault ends at its time.
          endNow: () => ask(cluster, { method: 'DELETE', path: `/${id}` }).catch(() => undefined),
        };
  // The caller need not wait for the end, and may stop the cluster before it.
  ended.catch(() => undefined);
  const end = async () => {
    await endNow();
    return await ended;
  };
  return { id, pods, nodes, ...(warning && { warning }), ended, end };
}

/** The node that was asked has died, maybe of this very fault. Any node can tell how it ends. */
async function pollForEnd(cluster, { id, untilMs, error }) {
  for (; Date.now() < untilMs && !cluster.hasExited?.(); await sleep(POLL_MS)) {
    const { faults = [] } = await ask(cluster, { method: 'GET' }).catch(() => ({}));
    const own = faults.filter((one) => one.id === id);
    if (own.length > 0 && own.every(({ ended }) => ended))
      return own.map(({ node, ended: { acted, did } }) => ({ pod: '', node, acted, did, notReached: [] }));
  }
  throw error;
}

const ask = async (cluster, options) =>
  await json(await send(cluster, { ...options, signal: AbortSignal.timeout(ANSWER_MS) }));

const send = ({ server, tls }, { path = '', body, ...options }) =>
  new Promise((resolve, reject) => {
    const headers = { 'content-type': 'application/json' };
    request(`${server}/cluster/v1/faults${path}`, { ...tls, ...options, agent: false, headers }, resolve)
      .on('error', (error) => reject(errorOf(`${server} does not answer: ${error.message}`, 'POD_FAULT_NO_ANSWER')))
      .end(body);
  });

const errorOf = (message, code) => Object.assign(new Error(message), { code });

module.exports = { injectFault };
