/**
 * Links of agents: nodes that hold only what concerns their Pods. Their certificates say so (organization `kontiki:agents`), and
 * others open to them only the methods named here: no consensus message, no change of members, no way into a container.
 */
import type { Link } from '#src/base/ports/transport.ts';

export const AGENT_ORGANIZATION = 'kontiki:agents';

/** What an agent may ask of any node. */
const REQUESTS: ReadonlySet<string> = new Set([
  'agent.report',
  // Nodes of one machine agree on who gives way when that has too little capacity.
  'kubelet.shortage',
  // The id of an image that no registry gives.
  'kubelet.image.resolve',
  // The records of replicated volumes, for the process that carries them.
  'volumes.ask',
]);
/** The streams that an agent may open, and who answers each. Where servers use the same method, agents get a handler of their own. */
const STREAMS: ReadonlyMap<string, string> = new Map([
  ['agent.api', 'agent.api'],
  // An image that no registry gives.
  ['kubelet.image.save', 'kubelet.image.save.for-agent'],
  // Connections to Services, where no routes lead to other machines.
  ['kubelet.dial', 'kubelet.dial.for-agent'],
  // It asks which of its Pods are scraped, and where metrics and logs are sent.
  ['telemetry.cluster', 'telemetry.cluster'],
]);

export const isAgent = (link: Link): boolean => link.peer.organizations.includes(AGENT_ORGANIZATION);

export const mayRequest = (link: Link, method: string): boolean => !isAgent(link) || REQUESTS.has(method);

/** The name of the handler for a stream on this link; undefined: the other side may not open it. */
export const streamHandlerOf = (link: Link, method: string): string | undefined =>
  isAgent(link) ? STREAMS.get(method) : method;
