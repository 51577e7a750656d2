/**
 * Starts the process of a throw-away cluster, for `kontiki run` and `startCluster`. That process has its own session,
 * and cleans up when its standard input closes. The kernel closes the pipe however this process exits, so even `kill
 * -9` of the whole process group leaves nothing behind.
 * Read next: launch.d.cts (the messages), src/cli/commands/cluster/test-cluster.ts (the other side).
 */
const { spawn } = require('node:child_process');
const { randomBytes } = require('node:crypto');
const { tmpdir } = require('node:os');
const { join, resolve } = require('node:path');

const MARK = 'KONTIKI_RUN';
const DIRECTORY_PREFIX = 'kontiki-run-';
/** The folder in the cluster's directory that holds the data of real nodes. */
const NODES_FOLDER = 'nodes';
/** How much of the error output is kept, in characters. */
const ERROR_OUTPUT_MAX = 4000;

async function launchCluster(launcher, options, session) {
  const directory = resolve(tmpdir(), `${DIRECTORY_PREFIX}${randomBytes(6).toString('hex')}`);
  const { child, send, reply, closed } = spawnKeeper(launcher, { type: 'start', directory, session, options });
  const ended = closed.then(async (failure) => {
    if (failure === undefined) return undefined;
    const remover = spawnKeeper(launcher, { type: 'remove', directory, session });
    remover.child.stdin.end();
    await remover.closed;
    return errorOf(`the cluster's process ${failure}`, 'TEST_CLUSTER_ENDED');
  });
  const handles = [child, child.stdin, child.stdout, child.stderr];
  const stop = async () => {
    for (const handle of handles) handle.ref();
    child.stdin.end();
    const error = await ended;
    if (error !== undefined) throw error;
  };
  const first = await Promise.race([reply, ended]);
  if (first?.type !== 'ready') {
    await stop();
    throw errorOf(first?.message ?? 'the cluster was stopped while it started', first?.code ?? 'TEST_CLUSTER_ENDED');
  }
  // Unreference the handles, so that a test that forgets to call `stop` still exits.
  for (const handle of handles) handle.unref();
  const env = environmentFor(first.kubeconfig, directory);
  const hasExited = () => child.exitCode !== null || child.signalCode !== null;
  return {
    ...first,
    env,
    commandEnv: { ...env, [MARK]: directory },
    ended: ended.then(() => undefined),
    hasExited,
    send,
    stop,
  };
}

/**
 * Spawns the cluster's process. The returned `closed` resolves when it exits, with a description of the failure or with
 * undefined on success.
 */
function spawnKeeper(launcher, request) {
  const line = `${JSON.stringify(request)}\n`;
  // Do not pass the test runner's loaders and debuggers to the cluster. Also drop the marker variable, so that an outer
  // `kontiki run` does not kill the cluster before it has cleaned up.
  const { NODE_OPTIONS: _options, NODE_V8_COVERAGE: _coverage, [MARK]: _mark, ...env } = process.env;
  const child = spawn(process.execPath, [launcher, 'test-cluster'], { detached: true, env });
  child.stdin.on('error', () => undefined); // A write error means that the process has exited, which `closed` reports.
  child.stdin.write(line);
  let errors = '';
  child.stderr.setEncoding('utf8').on('data', (text) => (errors = (errors + text).slice(-ERROR_OUTPUT_MAX)));
  const reply = new Promise((answer) => {
    let output = '';
    child.stdout.setEncoding('utf8').on('data', (text) => {
      output += text;
      // Preloaded modules may print lines of their own.
      const [json] = /^\{"type":.*\n/m.exec(output) ?? [];
      if (json !== undefined) answer(JSON.parse(json));
    });
  });
  const closed = new Promise((answer) => {
    child.once('error', (error) => answer(`cannot be started: ${error.message}`));
    child.once('close', (code, signal) => {
      const how = signal === null ? `exited with code ${code}` : `was ended by ${signal}`;
      answer(code === 0 ? undefined : [how, errors.trim()].filter(Boolean).join('; last output:\n'));
    });
  });
  return { child, reply, closed, send: (next) => void child.stdin.write(`${JSON.stringify(next)}\n`) };
}

function environmentFor(kubeconfig, directory) {
  // If the tests run in a Pod, client libraries would prefer that Pod's cluster to the kubeconfig.
  const { KUBERNETES_SERVICE_HOST: _host, KUBERNETES_SERVICE_PORT: _port, ...inherited } = process.env;
  return {
    ...inherited,
    KUBECONFIG: kubeconfig,
    USE_EXISTING_CLUSTER: 'true',
    // Kontiki's own commands find real nodes by this.
    KONTIKI_RUN_NODES: join(directory, NODES_FOLDER),
    // Give kubectl a private cache, or it would keep a folder in ~/.kube/cache for every port that a cluster ever had.
    KUBECACHEDIR: join(directory, 'cache'),
  };
}

const errorOf = (message, code) => Object.assign(new Error(message), { code });

module.exports = { launchCluster, MARK, DIRECTORY_PREFIX, NODES_FOLDER };
