/** Runs the operator's command that has a provider route the sites' address to this machine. */
import { spawn } from 'node:child_process';
import { accessSync, constants, statSync } from 'node:fs';
import { KontikiError } from '#src/base/errors.ts';
import type { SiteAddressAnnouncer } from '#src/base/ports/dataplane.ts';
import { signalUnlessGone } from '../system/process-identity.ts';

const ERROR_CHARACTERS_MAX = 300;
/** How long the last error output may take to arrive. A child of the command can keep the pipe open for ever. */
const OUTPUT_MS = 200;

export const canRunSiteAddressCommand: SiteAddressAnnouncer['canRun'] = ({ words: [program = ''] }) => {
  try {
    accessSync(program, constants.X_OK);
    return statSync(program).isFile();
  } catch {
    return false; // Starting it would fail in the same way.
  }
};

export const runSiteAddressCommand: SiteAddressAnnouncer['route'] = async (
  { words, timeoutMs },
  { ip, nodeName },
  signal,
) => {
  const [program = '', ...args] = words;
  // A process group of its own, because the `curl` of a killed script could still take the address from a successor.
  const child = spawn(program, args, {
    detached: true,
    stdio: ['ignore', 'ignore', 'pipe'],
    env: { ...process.env, KONTIKI_ADDRESS: ip, KONTIKI_NODE: nodeName },
  });
  const { promise, resolve } = Promise.withResolvers<string | undefined>();
  child.on('error', ({ code }: NodeJS.ErrnoException) => resolve(`could not be started (${code})`));
  let output = '';
  child.stderr
    .setEncoding('utf8')
    .on('data', (text: string) => (output = (output + text).slice(-ERROR_CHARACTERS_MAX)));
  let timer = setTimeout(resolve, timeoutMs, `did not exit within ${timeoutMs / 1000} s`);
  child.on('exit', (code, killer) => {
    if (code === 0) return resolve(undefined);
    clearTimeout(timer);
    timer = setTimeout(resolve, OUTPUT_MS, code === null ? `was killed by ${killer}` : `exited with code ${code}`);
  });
  signal.addEventListener('abort', () => resolve('was cancelled'), { once: true });
  const failure = await promise;
  clearTimeout(timer);
  child.stderr.destroy();
  if (child.pid !== undefined) signalUnlessGone(-child.pid, 'SIGKILL');
  if (failure === undefined) return;
  // The arguments are left out, since they may hold a token.
  const said = output.replaceAll(/[\s\p{Cc}]+/gu, ' ').trim();
  throw new KontikiError('DATAPLANE_COMMAND', `${program} ${failure}${said && `: ${said}`}`, 'later');
};
