/**
 * The entry point for `import … from 'kontiki'`; its types are in index.d.cts. It is CommonJS without types, since it
 * runs in the user's Node, from version 18 on, and in test runners that cannot load ES modules.
 */
const { join } = require('node:path');
const { injectFault } = require('./local/inject-fault.cjs');
const { launchCluster } = require('./local/launch.cjs');

exports.startCluster = async function startCluster(options = {}) {
  const launched = await launchCluster(join(__dirname, 'kontiki.js'), options);
  const { kubeconfig, server, tls, env } = launched;
  const over = new AbortController();
  const stop = () => {
    over.abort();
    return launched.stop();
  };
  const fault = async (kind, target, more = {}) => {
    if (options.pods !== 'real')
      throw Object.assign(new Error("this cluster takes no faults; start it with { pods: 'real' }"), {
        code: 'POD_FAULT_OFF',
      });
    return await injectFault({ ...launched, signal: over.signal }, { ...more, kind, target });
  };
  const cluster = { kubeconfig, server, tls, env, fault, stop };
  if (Symbol.asyncDispose !== undefined) cluster[Symbol.asyncDispose] = stop;
  return cluster;
};
