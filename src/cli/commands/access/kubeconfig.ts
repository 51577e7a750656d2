/**
 * `kontiki kubeconfig`: probes all servers in a kubeconfig and prints it with the current context set to a server that
 * responds. kubectl itself tries only one server, and waits minutes for a machine that is switched off.
 */
import { requestFailureReason } from '#src/base/http-errors.ts';
import { fetchHttpBuffered } from '#src/drivers/http/client.ts';
import { KontikiError } from '#src/base/errors.ts';
import { readAdminCredentials } from '#src/local/admin.ts';
import { type KubeconfigContextRef, listKubeconfigContexts, withCurrentContext } from '#src/host/kubeconfig-file.ts';
import { clusterFileLayoutOf } from '#src/local/layout.ts';
import { DATA_FLAG, readFlags, readTextFlag } from '../../usage.ts';
import { gitExcludeStdoutFile } from '#src/host/git-ignore.ts';
import { readKubeconfigText } from '#src/host/locked-kubeconfig.ts';

/** The probe timeout. It is short because a healthy node responds within milliseconds and a user is waiting. */
const ANSWER_MS = 2000;
const ANSWER_BYTES_MAX = 1024 * 1024;

export const KUBECONFIG_FLAGS = {
  data: DATA_FLAG,
  kubeconfig: { type: 'string', value: 'FILE', meaning: 'read this kubeconfig instead of the one in --data' },
} as const;

export async function kubeconfigCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, KUBECONFIG_FLAGS);
  const layout = clusterFileLayoutOf(readTextFlag(flags, 'data', ''));
  const file = readTextFlag(flags, 'kubeconfig', layout.kubeconfig);
  const credentials = readAdminCredentials({ ...layout, kubeconfig: file });
  const text = readKubeconfigText(file);
  const contexts = listKubeconfigContexts(text);
  const troubles = await Promise.all(contexts.map((context) => probeServer(context, credentials)));
  const silent = contexts.flatMap(({ name }, i) => (troubles[i] === undefined ? [] : [`${name}: ${troubles[i]}`]));
  const found = contexts.find((_context, i) => troubles[i] === undefined);
  if (found === undefined)
    throw new KontikiError('CLI_NO_ANSWER', `no server that ${file} names is ready (${silent.join('; ')})`, 'later');
  for (const line of silent) console.error(line);
  gitExcludeStdoutFile();
  process.stdout.write(withCurrentContext(text, found.name));
  return 0;
}

/** Returns the reason why a server cannot be used, or undefined if it is serving. */
async function probeServer(
  { address }: KubeconfigContextRef,
  credentials: ReturnType<typeof readAdminCredentials>,
): Promise<string | undefined> {
  try {
    const { status, body } = await fetchHttpBuffered({
      method: 'GET',
      url: `https://${address}/readyz`,
      isInCluster: true,
      ...credentials,
      timeoutMs: ANSWER_MS,
      bodyBytesMax: ANSWER_BYTES_MAX,
    });
    return status === 200 ? undefined : `not ready: ${new TextDecoder().decode(body).trim().split('\n')[0]}`;
  } catch (error) {
    return requestFailureReason(error);
  }
}
