/**
 * Distinguishes a reconciler that is stuck on something the model checker lacks, such as a network, from one that has a
 * bug.
 */
import type { ApiKind } from '#src/api/kinds.ts';
import type { StateDraft } from '../state.ts';
import { reconcilerUnjudged } from './protocol.ts';
import type { ReconcileTask } from './tasks.ts';

/** The built-in kinds on which a cluster acts, while the search only stores them. */
export const UNATTENDED_KINDS =
  /^(?:ResourceQuota|LimitRange|ReplicationController|CertificateSigningRequest|ResourceClaim|VolumeAttachment|FlowSchema|(?:Mutating|Validating)(?:Webhook|Admission).*)$/;

/** The words of Go, Python and Node.js for a connection that has failed. No container runs here that could accept one. */
const NETWORK_ERROR =
  /dial (?:tcp|udp)|no such host|connection refused|network is unreachable|name resolution|ECONNREFUSED|ENOTFOUND/i;
const OWN_WEBHOOK_REFUSAL = /admission webhook "\S+\.operator\.kontiki" denied/;
const UNKNOWN_KIND = /no matches for kind|no kind is registered/;

interface RestingReconcile {
  readonly task: ReconcileTask;
  readonly error: string | undefined;
  /** A run without deviations ends with this error, or before a `wait`. */
  readonly isCalmRunStuck: boolean;
  readonly primaries: readonly ApiKind[];
  /** The parts of the operator that do not run. */
  readonly idleParts: readonly string[];
}

/** No stand-in and no later step of the user can be the cause of this error. */
export const failsOnOwnObject = ({ reconciler }: StateDraft, error = ''): boolean =>
  reconciler!.made.some(({ slot }) => error.includes(`"${slot.name}" already exists`));

export const saysNotFound = (error: string, name: string): boolean => error.includes(`"${name}" not found`);

/** @throws SIM_RECONCILER_UNJUDGED. */
export function refuseLimitsOfModel(
  state: StateDraft,
  { task, error = '', isCalmRunStuck, primaries, idleParts }: RestingReconcile,
): void {
  const subject = `the reconcile of ${task.title}`;
  if (NETWORK_ERROR.test(error))
    throw reconcilerUnjudged(`${subject} calls something outside the API; give that a stand-in: ${error}`);
  if (UNKNOWN_KIND.test(error))
    throw reconcilerUnjudged(`${subject} needs a definition in 'setup', or a type in its scheme: ${error}`);
  if (!isCalmRunStuck) return;
  if (OWN_WEBHOOK_REFUSAL.test(error))
    throw reconcilerUnjudged(
      `${subject} is refused by the operator's own webhook. If that knows the operator by its account, call ServiceAccount(NAMESPACE, NAME) on the checker: ${error}`,
    );
  if (idleParts.length > 0 && error !== '')
    throw reconcilerUnjudged(
      `${subject} fails, and may need ${idleParts[0]}, which does not run here; do its work in main.go or in 'setup': ${error}`,
    );
  const unattended = state.reconciler!.made.find(({ slot }) => {
    const { custom, hasStatus, kind } = slot.resource;
    if (!hasStatus || primaries.includes(slot.resource)) return false;
    return custom === undefined ? UNATTENDED_KINDS.test(kind) : !('status' in state.stored(slot)!.object);
  });
  if (unattended === undefined) return;
  const { title } = unattended.slot;
  throw reconcilerUnjudged(
    `${subject} may be waiting for ${title}, on which no controller acts here; add a step { patch: ${title}, subresource: status, with: … }`,
  );
}
