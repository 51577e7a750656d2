/** Shows `kontiki why` as a chain: what the object waits for, what that waits for, down to the cause. Each link leads to its object. */
import type { JSX } from 'preact';
import { FIXED_TEXTS } from '#src/base/fixed-texts.ts';
import { describeCauseChainLinkState } from '#src/base/state-texts.ts';
import { discoveredKindOf, apiPathForKind, type DiscoveredKind } from '../cluster/kinds.ts';
import type { DashboardKubeObject } from '../cluster/live-object.ts';
import { CopyableCommand } from '../parts/command.tsx';
import { ObjectLink } from '../parts/dialog.tsx';
import { usePolledApiPath } from '../parts/polled.ts';
import { StatusBadge, statusToneOf } from '../parts/state.tsx';
import { isRedundantWarning, shortenStatusMessage } from '../parts/words.ts';
import { useEffect, useState } from 'preact/hooks';
import { fetchFromCluster } from '../cluster/request.ts';
import { stripTerminalCodes } from './log-text.ts';

export interface CauseChainTransition {
  at: string;
  event: string;
  from: string;
  to: string;
  lifecycleFrom?: string;
  lifecycleTo?: string;
  cause?: string;
}

/** The response of GET /cluster/v1/why (src/node/health/why/why.ts). */
export interface CauseChainResponse {
  chain: {
    kind: string;
    namespace?: string;
    name: string;
    state: string;
    waitsFor?: string;
    actor?: { state: string; waitsFor: string; lifecycleState?: string; guards?: string[]; actions?: string[] };
    transitions: readonly CauseChainTransition[];
    placement?: {
      fits: readonly { node: string }[];
      refused: readonly { reason: string; nodes: readonly string[]; remedy?: string }[];
    };
    warning?: string;
  }[];
  remedy?: string;
  problems?: { node: string; part: string; cause: string; effect: string; remedy?: string }[];
}

const EVERY_MS = 3_000;

export function useCauseChain(
  { resource, group }: DiscoveredKind,
  { metadata }: DashboardKubeObject,
): ReturnType<typeof usePolledApiPath<CauseChainResponse>> {
  const type = group === '' ? resource : `${resource}.${group}`;
  const { name, namespace = '' } = metadata;
  const query = new URLSearchParams({ type, name, ...(namespace === '' ? {} : { namespace }) });
  return usePolledApiPath<CauseChainResponse>(`/cluster/v1/why?${query.toString()}`, EVERY_MS);
}

export function CauseChainView({
  kind,
  object,
}: {
  kind: DiscoveredKind;
  object: DashboardKubeObject;
}): JSX.Element | null {
  const { value } = useCauseChain(kind, object);
  const chain = value?.chain ?? [];
  const [first] = chain;
  if (first === undefined) return null;
  // A CronJob between its runs is healthy, although it waits.
  const isScheduled = first.kind === 'CronJob' && chain.length === 1 && first.warning === undefined;
  const isWaiting = !isScheduled && chain.some(({ waitsFor }) => waitsFor !== undefined);
  if (!isWaiting && value?.remedy === undefined && value?.problems === undefined)
    return (
      <section class="card why calm">
        <StatusBadge state={wordsOf(describeCauseChainLinkState(first))} tone={statusToneOf(first.state)} />{' '}
        <span class="soft">
          ·{' '}
          {first.waitsFor === undefined ? (
            'No problems found.'
          ) : (
            <TextWithCommands text={`Waits for ${first.waitsFor}.`} />
          )}
        </span>
      </section>
    );
  // A Job whose Pods are running is healthy too, although it waits.
  const isRunningJob =
    chain.at(-1)?.kind === 'Job' && value?.remedy === undefined && chain.at(-1)?.warning === undefined;
  return (
    <section class="card why">
      <h2>Why?</h2>
      <ol>
        {chain.map(({ kind: type, namespace, name, state, waitsFor, actor, placement, warning }, at) => (
          <li key={`${type}/${name}`} class={at === chain.length - 1 ? 'cause' : ''}>
            <div>
              {at === 0 ? <b>{name}</b> : <ObjectLink kind={type} namespace={namespace} name={name} withKind />}{' '}
              <StatusBadge
                state={wordsOf(describeCauseChainLinkState({ kind: type, state, actor }), waitsFor)}
                tone={at === chain.length - 1 && !isRunningJob ? 'bad' : 'wait'}
              />
            </div>
            {waitsFor !== undefined && (
              <p>
                waits for <TextWithCommands text={shortenStatusMessage(waitsFor)} />
              </p>
            )}
            {warning !== undefined && !isRedundantWarning(warning) && (
              <p class="soft">{shortenStatusMessage(warning)}</p>
            )}
            {type === 'Pod' && (
              <LastWords namespace={namespace ?? ''} pod={name} state={state} waitsFor={waitsFor ?? ''} />
            )}
            {placement?.refused.map(({ reason, nodes }) => (
              <p key={reason} class="soft">
                {nodes.join(', ')}: {reason}
              </p>
            ))}
          </li>
        ))}
      </ol>
      {value?.problems?.map(({ node, part, cause, effect, remedy = '' }) => (
        <p key={`${node}/${part}/${effect}`}>
          <b>
            Problem on {node} ({part}):
          </b>{' '}
          {cause}. {effect} {remedy}
        </p>
      ))}
      {value?.remedy !== undefined && (
        <p class="remedy">
          <b>Suggested fix:</b> <TextWithCommands text={value.remedy} />
        </p>
      )}
    </section>
  );
}

/**
 * Returns the state to display. A Pod is also Running while its containers keep failing, and is then shown as not
 * ready.
 */
const wordsOf = (state: string, waitsFor?: string): string =>
  state === 'Running' && waitsFor !== undefined ? 'Not ready' : state || 'Unknown';

const COMMAND = /^(kubectl|kontiki) /;

/** Renders a remedy, in which commands are marked with backticks as in Markdown. */
export function TextWithCommands({ text }: { text: string }): JSX.Element {
  return (
    <>
      {text.split('`').map((part, at) => {
        if (at % 2 === 0) return part;
        return COMMAND.test(part) ? <CopyableCommand key={at} text={part} /> : <code key={at}>{part}</code>;
      })}
    </>
  );
}

const LINES = 8;
/**
 * Patterns for how `kontiki why` describes a container that keeps restarting, and a container that has terminated for
 * good.
 */
const AGAIN = /container (\S+): CrashLoopBackOff/;
const ENDED = new RegExp(`container (\\S+) (?:${FIXED_TEXTS.containerExited}|ended with)`);

/** Shows the last log lines of a terminated container, since they usually give the reason. */
function LastWords(props: { namespace: string; pod: string; state: string; waitsFor: string }): JSX.Element | null {
  const { namespace, pod, state, waitsFor } = props;
  const [, again] = AGAIN.exec(waitsFor) ?? [];
  const container = again ?? ENDED.exec(state)?.[1];
  const [text, setText] = useState('');
  useEffect(() => {
    const pods = discoveredKindOf('', 'pods');
    if (pods === undefined || container === undefined) return;
    const query = new URLSearchParams({ container, previous: String(again !== undefined), tailLines: String(LINES) });
    fetchFromCluster(`${apiPathForKind(pods, namespace, pod)}/log?${query.toString()}`, { accept: '*/*' })
      .then((answer) => answer.text())
      // If the log cannot be read, or is gone already, the rest of the page is shown without it.
      .then(setText, () => undefined);
  }, [namespace, pod, container]);
  if (text.trim() === '') return null;
  return (
    <div class="entry">
      <p class="soft">Last log lines:</p>
      <pre tabIndex={0}>{stripTerminalCodes(text.trimEnd())}</pre>
    </div>
  );
}
