/** Reads what a failing container has logged, and looks for the cause in its settings and in what it connects to. */
import type { Container } from '#src/api/objects/container.ts';
import type { Pod } from '#src/api/objects/pod.ts';
import type { PodObservationRequest } from '#src/kubelet/observations.ts';
import { type ConnectionFinding, explainFailedConnection, explainUnknownHost } from './connections.ts';
import type { ExplanationSources, Suspect } from './finding.ts';
import { findLoggedCause, type LoggedCause } from './log-causes.ts';
import { quoteLogLine } from './problem.ts';
import type { ExplainedObject, ExplainerObjectReader } from './read-objects.ts';
import { LOG_LINES_SHOWN, selectShownLogLines } from './shown-lines.ts';
import { remedyForSpec } from './spec-remedies.ts';
import {
  describeHostVariable,
  describePasswordVariables,
  findFlawedVariable,
  readContainerVariables,
} from './variables.ts';
import { ownText, type Wording, words } from './wording.ts';

const TERMINAL_CODES = /\u001b\[[0-9;?]*[A-Za-z]|[\u0000-\u0008\u000b-\u001f\u007f-\u009f]/g;

type Reading = { look: ExplainerObjectReader; sources: ExplanationSources };

export interface ContainerLogFinding {
  lines?: string[];
  /** The words to append to a cause; absent if the log shows no known one. */
  quote?: Wording;
  remedy?: string;
  suspects?: Suspect[];
  /** The object at fault, if it is not the Pod's own workload. */
  culprit?: ExplainedObject | undefined;
}

/** Finds nothing if the user may not read the Pod's log. With `isEnded`, it reads that of the last run that ended. */
export async function explainContainerLog(
  pod: Pod,
  log: NonNullable<PodObservationRequest['log']>,
  reading: Reading,
): Promise<ContainerLogFinding> {
  const { look, sources } = reading;
  const { namespace = '', name = '' } = pod.metadata;
  const place = { group: '', resource: 'pods', subresource: 'log', namespace, name };
  if (sources.observe === undefined || !(await look.mayGet(place))) return {};
  // Control characters are removed, because these lines are printed on an administrator's terminal.
  const all = ((await sources.observe.pod(pod, { log })).lines ?? []).map((line) => line.replace(TERMINAL_CODES, ''));
  const lines = selectShownLogLines(all);
  // A program that still runs has outlived what it logged earlier.
  const logged = findLoggedCause(log.isEnded ? all : all.slice(-LOG_LINES_SHOWN));
  if (logged === undefined) return { lines };
  const container = [...(pod.spec?.initContainers ?? []), ...(pod.spec?.containers ?? [])].find(
    (one) => one.name === log.container,
  );
  const { flaw, ...more } = (container && (await explainLoggedCause({ pod, container }, logged, reading))) ?? {};
  const quote = words`${quoteLogLine('says', logged.line)}${flaw && ownText(`; ${flaw}`)}`;
  return { lines, quote, remedy: container ? remedyForSpec(logged, pod, container) : logged.remedy, ...more };
}

async function explainLoggedCause(
  { pod, container }: { pod: Pod; container: Container },
  logged: LoggedCause,
  reading: Reading,
): Promise<Partial<ConnectionFinding> | undefined> {
  const { failed, line } = logged;
  if (failed === undefined) return undefined;
  if (failed === 'version') return { flaw: `its image is ${container.image}` };
  if (failed === 'write') return { flaw: describeReadOnlySetting(container, line) };
  const variables = await readContainerVariables(container, pod.metadata.namespace ?? '', reading.look);
  if (failed === 'localhost') return { flaw: describeHostVariable(variables, line) };
  if (failed === 'connection') {
    const settings = [variables.map(({ value }) => value), container.command, container.args].flat().join(' ');
    return await explainFailedConnection(pod, { logged, settings }, reading);
  }
  const flawed = findFlawedVariable(variables);
  if (failed === 'database') return flawed;
  if (failed === 'login') return flawed ?? { flaw: describePasswordVariables(variables) };
  const host = await explainUnknownHost(pod, logged, reading);
  const isKnownHost = host.flaw !== undefined || (host.suspects ?? []).length > 0;
  return isKnownHost ? host : (flawed ?? { ...host, flaw: describeHostVariable(variables, line) });
}

function describeReadOnlySetting({ volumeMounts = [], securityContext }: Container, line: string): string | undefined {
  const mount = volumeMounts.find(({ mountPath }) => line.includes(mountPath));
  if (mount !== undefined) return mount.readOnly ? `its mount at ${mount.mountPath} has \`readOnly: true\`` : undefined;
  return securityContext?.readOnlyRootFilesystem ? 'it has `readOnlyRootFilesystem: true`' : undefined;
}
