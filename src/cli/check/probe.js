// The program in the Pods of `kontiki check`. Node.js loads it through NODE_OPTIONS instead of the kontiki/demo server,
// so it works with every runtime and on nodes of every release. It is plain JavaScript with no dependencies besides
// Node.js.
const { env } = process;
const { CHECK_NAME: podName, CHECK_KEY: key, CHECK_TASK: task } = env;
const WAIT_MS = 1000;
const ANSWER_MS = 3000;

process.on('SIGTERM', () => process.exit(0));
if (task === 'serve') serve();
else useVolume();
// Never finish loading this module, or the image's own program would start.
await new Promise(() => undefined);

function useVolume() {
  const { readFileSync, writeFileSync } = process.getBuiltinModule('node:fs');
  // The process runtime mounts nothing; it passes the volume's directory in an environment variable instead.
  const file = `${env.KONTIKI_VOLUME_DATA ?? '/data'}/check`;
  const content = key.repeat(1024);
  try {
    if (task === 'write') writeFileSync(file, content, { flush: true });
    else if (readFileSync(file, 'utf8') !== content) throw new Error('the file differs from what was written');
    process.exit(0);
  } catch (error) {
    console.log(error.message);
    process.exit(1);
  }
}

/**
 * Listens on both ports and responds with the Pod's name. Only a request that carries this check's key makes the Pod
 * probe other Pods.
 */
function serve() {
  const { createServer } = process.getBuiltinModule('node:http');
  const answer = async (request, response) => {
    if (request.url !== `/${key}`) return response.end(podName);
    const questions = JSON.parse(Buffer.concat(await Array.fromAsync(request)).toString());
    const answers = await Promise.all(questions.map((one) => (one.name === undefined ? get(one) : resolve(one))));
    return response.end(JSON.stringify(answers));
  };
  for (const port of env.CHECK_PORTS.split(','))
    createServer((request, response) => void answer(request, response).catch(() => response.destroy())).listen(
      Number(port),
      env.KONTIKI_LISTEN ?? '0.0.0.0',
    );
  console.log(`${podName} serves`);
}

/**
 * Runs an HTTP probe. The kernel completes the connection by itself, so `isConnected` distinguishes a blocked port from
 * a busy server.
 */
function get({ host, port, expected }) {
  const { request } = process.getBuiltinModule('node:http');
  return new Promise((done) => {
    let isConnected = false;
    const end = (error) => {
      done({ isConnected, error });
      sent.destroy();
    };
    const sent = request({ host, port, agent: false, timeout: ANSWER_MS }, (response) =>
      response.once('data', (text) => end(String(text) === expected ? undefined : 'another server answers')),
    );
    sent.on('socket', (socket) => socket.on('connect', () => (isConnected = true)));
    sent.on('timeout', () => end('connected, but no answer'));
    sent.on('error', (error) => end(error.code ?? error.message));
    sent.on('close', () => end('closed without an answer'));
    sent.end();
    // Defer the check with setImmediate: after a stall, timers fire before the event of a connection that succeeded in
    // time.
    setTimeout(() => setImmediate(() => isConnected || end('the connection timed out')), WAIT_MS);
  });
}

/**
 * Sends a DNS query to the servers in the Pod's resolv.conf. With `only`, it does nothing unless the first server is
 * listed in `only`.
 */
async function resolve({ name: asked, expected, only }) {
  const { Resolver } = process.getBuiltinModule('node:dns/promises');
  const resolver = new Resolver({ timeout: WAIT_MS, tries: 1 });
  const [server = 'no server'] = resolver.getServers();
  if (only !== undefined && !only.includes(server)) return { isSkipped: true };
  try {
    const found = await resolver.resolve4(asked);
    return found.includes(expected) ? {} : { error: `${server} answers ${found.join()}, not ${expected}` };
  } catch (error) {
    return { error: `${error.code} from ${server}` };
  }
}
