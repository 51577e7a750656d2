/**
 * The client of POST /cluster/v1/faults, for `kontiki fault`, `startCluster` and experiments. It is CommonJS for the same
 * reason as ../../index.cjs.
 */
const { request } = require('node:https');
const { createInterface } = require('node:readline');

const NO_FAULTS =
  "this cluster takes no faults; start one that does with 'kontiki run --pods real --faults' or 'kontiki up --faults'";

async function injectFault({ server, tls }, fault) {
  const response = await new Promise((resolve, reject) => {
    const options = { ...tls, method: 'POST', agent: false, headers: { 'content-type': 'application/json' } };
    request(`${server}/cluster/v1/faults`, options, resolve)
      .on('error', (error) => reject(errorOf(`${server} does not answer: ${error.message}`, 'POD_FAULT_NO_ANSWER')))
      .end(JSON.stringify(fault));
  });
  const input = createInterface({ input: response });
  // A broken connection ends the lines early, which `next` reports.
  input.on('error', () => undefined);
  response.on('error', () => undefined).on('close', () => input.close());
  const lines = input[Symbol.asyncIterator]();
  const next = async (type) => {
    const { value } = await lines.next().catch(() => ({}));
    if (response.statusCode === 404) throw errorOf(NO_FAULTS, 'POD_FAULT_OFF');
    if (value === undefined)
      throw errorOf('the connection to the cluster broke; the fault ends by itself', 'POD_FAULT_NO_ANSWER');
    const said = JSON.parse(value);
    if (said.type === type) return said;
    throw errorOf(said.message, typeof said.code === 'string' ? said.code : 'POD_FAULT_FAILED');
  };
  const { pods } = await next('began');
  const ended = next('ended').then(({ effects }) => effects);
  // The caller need not wait for the end, and may stop the cluster before it.
  ended.catch(() => undefined);
  return { pods, ended };
}

const errorOf = (message, code) => Object.assign(new Error(message), { code });

module.exports = { injectFault };
