/** `kontiki fault KIND TARGET`: injects a fault into Pods, waits for its end, and prints what it did. */
import { Fault, isFault } from '#src/base/fault.ts';
import {
  formatPodFaultEffect,
  parsePodFaultRequest,
  POD_FAULT_DIRECTIONS,
  POD_FAULT_KINDS,
  type PodFaultRequest,
} from '#src/base/pod-faults.ts';
import { InvalidFieldError } from '#src/base/validators.ts';
import type { CommandUsageForm } from '../help.ts';
import { nodesByReachability, readAdminCredentials } from '../local/admin.ts';
import { clusterFileLayoutOf, nodeApiUrl, readClusterTopology } from '../local/layout.ts';
import { injectFault } from '../run/inject-fault.cjs';
import { DATA_FLAG, JSON_FLAG, readFlags, readTextFlag, UsageError } from '../usage.ts';

/** The exit code of a fault that met nothing, as of an experiment that is not judged. */
const DID_NOT_ACT = 3;

const FLAGS = {
  for: { type: 'string', value: 'TIME', default: '10s', meaning: 'how long the fault lasts; not for power and kill' },
  by: { type: 'string', value: 'TIME', default: '100ms', meaning: 'the delay of slow-link and slow-disk' },
  from: { type: 'string', value: 'TARGET', meaning: 'isolate only from these Pods' },
  direction: {
    type: 'string',
    value: 'WAY',
    default: 'both',
    choices: POD_FAULT_DIRECTIONS,
    meaning: 'the packets that isolate drops: both, in (to the target) or out',
  },
  seed: { type: 'string', value: 'N', default: '1', meaning: 'decides which blocks in flight a power cut keeps' },
  namespace: { type: 'string', short: 'n', value: 'NAME', default: 'default', meaning: 'the namespace of the Pods' },
  json: JSON_FLAG,
  data: DATA_FLAG,
} as const;

export const FAULT_USAGE_FORM: CommandUsageForm = {
  names: 'KIND TARGET',
  flags: FLAGS,
  notes: [
    `KIND: ${POD_FAULT_KINDS.join(', ')}`,
    'TARGET: pod/NAME, a label selector such as app=db, or node/NAME for all Pods of a node',
    `exit code: 0 the fault acted, 1 it was refused, ${DID_NOT_ACT} it met no packet or request`,
  ],
};

export async function faultCommand(args: string[]): Promise<number> {
  const flags = readFlags(args, FLAGS, 2);
  const { json, data: _data, seed, ...options } = flags.values;
  const [kind, target] = flags.positionals;
  const fault = { kind, target, ...options, seed: /^\d+$/.test(String(seed)) ? Number(seed) : seed };
  const request = parseArguments(fault);
  const layout = clusterFileLayoutOf(readTextFlag(flags, 'data', DATA_FLAG.default));
  const [node] = await nodesByReachability(layout, readClusterTopology(layout));
  const { authorityPem: ca, certificatePem: cert, privateKeyPem: key } = readAdminCredentials(layout);
  try {
    const { pods, ended } = await injectFault({ server: nodeApiUrl(node!), tls: { ca, cert, key } }, fault);
    if (json !== true)
      console.log(`${request.kind}${request.forMs > 0 ? ` for ${request.forMs / 1000} s` : ''}: ${pods.join(' ')}`);
    const effects = await ended;
    console.log(json === true ? JSON.stringify({ effects }) : effects.flatMap(formatPodFaultEffect).join('\n'));
    return effects.some(({ acted }) => acted) ? 0 : DID_NOT_ACT;
  } catch (error) {
    const { code = 'POD_FAULT_FAILED', message } = error as NodeJS.ErrnoException;
    throw new Fault(code, message, 'never', error);
  }
}

function parseArguments(fault: object): PodFaultRequest {
  try {
    return parsePodFaultRequest(fault);
  } catch (error) {
    if (!isFault(error) || !(error.cause instanceof InvalidFieldError)) throw error;
    const { field, detail } = error.cause;
    throw new UsageError(`${field in FLAGS ? `--${field}` : field.toUpperCase()} ${detail}`);
  }
}
