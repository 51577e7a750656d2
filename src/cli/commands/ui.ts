/**
 * `kontiki ui`: opens the dashboard in the browser, signed in as the owner of the kubeconfig's certificate. The login
 * token is in the URL fragment, which browsers never send. It works once and expires after two minutes.
 */
import { join } from 'node:path';
import { writePrivateFileAtomically } from '#src/host/cluster-files.ts';
import { KontikiError } from '#src/base/errors.ts';
import { nodesByReachability, requestWithFailover } from '#src/local/admin.ts';
import { fallbackKubeconfigPaths } from '../local/chosen-cluster.ts';
import { clusterFileLayoutOf, nodeApiUrl, readClusterTopology } from '#src/local/layout.ts';
import { openKubeconfig } from '../local/user-kubeconfig.ts';
import { findBrowserOpener } from '../open-in-browser.ts';
import { DATA_FLAG, readFlags, readTextFlag, type FlagTable } from '../usage.ts';

const TIMEOUT_MS = 10_000;
const LOGIN = { method: 'POST', path: '/ui/login', body: undefined, timeoutMs: TIMEOUT_MS };
const LOGOUT = { ...LOGIN, path: '/ui/logout' };
/**
 * The file that redirects the browser to the login URL. The URL is not passed on a command line, which any user of the
 * machine can read; only the owner can read this file.
 */
const LOGIN_REDIRECT_FILE = 'ui-login.html';

export const UI_FLAGS = {
  print: { type: 'boolean', meaning: 'print the URL instead of opening a browser' },
  'sign-out': { type: 'boolean', meaning: 'end all your dashboard sessions, on all nodes' },
  kubeconfig: { type: 'string', value: 'FILE', meaning: 'sign in as the user of this kubeconfig, by its certificate' },
  data: DATA_FLAG,
} as const satisfies FlagTable;

export async function uiCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, UI_FLAGS);
  const named = flags.values['kubeconfig'];
  const kubeconfig = typeof named === 'string' ? [named] : fallbackKubeconfigPaths(flags);
  const data = readTextFlag(flags, 'data', '.kontiki');
  if (flags.values['sign-out'] === true) return await signOut(data, kubeconfig);
  const { server, token } = kubeconfig !== undefined ? await loginAs(kubeconfig) : await loginTo(data);
  const address = `${server}/ui/#login=${token}`;
  console.log(`${address}\nworks once, within two minutes`);
  console.log('the browser warns about the certificate until you import the CA of the cluster: see docs/dashboard.md');
  if (flags.values['print'] !== true && kubeconfig === undefined) await openBrowser(address, data);
  return 0;
}

/** Ends all dashboard sessions of the user, for example after losing a browser or its session. */
async function signOut(data: string, kubeconfig: string[] | undefined): Promise<number> {
  const layout = clusterFileLayoutOf(data);
  if (kubeconfig !== undefined) await openKubeconfig(...kubeconfig).post(LOGOUT.path);
  else await requestWithFailover(layout, readClusterTopology(layout), LOGOUT);
  console.log('all your dashboard sessions have ended');
  return 0;
}

interface Login {
  /** The server URL, as https://HOST:PORT. */
  server: string;
  token: string;
}

async function loginTo(data: string): Promise<Login> {
  const layout = clusterFileLayoutOf(data);
  const shape = readClusterTopology(layout);
  const { token } = (await requestWithFailover(layout, shape, LOGIN)) as { token: string };
  // Prefer the port that all nodes of this machine share, because it keeps working when one node stops.
  const [node] = shape.sharedPort === 0 ? await nodesByReachability(layout, shape) : [{ apiPort: shape.sharedPort }];
  if (node === undefined) throw new KontikiError('CLI_NO_ANSWER', 'no node answers', 'later');
  return { server: nodeApiUrl({ name: '', peerPort: 0, ...node }), token };
}

async function loginAs(kubeconfig: string[]): Promise<Login> {
  const user = openKubeconfig(...kubeconfig);
  if (user.hasToken)
    throw new KontikiError('CLI_TOKEN', `this user has a token: open ${user.server}/ui/ and sign in with it`, 'never');
  const { token } = (await user.post(LOGIN.path)) as { token: string };
  return { server: user.server, token };
}

async function openBrowser(address: string, data: string): Promise<void> {
  const open = findBrowserOpener();
  if (open === undefined) return;
  const door = join(clusterFileLayoutOf(data).directory, LOGIN_REDIRECT_FILE);
  await writePrivateFileAtomically(door, `<!doctype html><meta http-equiv="refresh" content="0;url=${address}">\n`);
  open(door);
}
