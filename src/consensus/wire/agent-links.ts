/**
 * Restricts the links of agents, which are nodes that hold only the objects that concern their Pods. An agent is
 * recognized by its certificate (organization `kontiki:agents`), and may use only the methods listed here: no Raft
 * messages, no membership changes, and no access to containers.
 */
import type { TransportLink } from '#src/base/ports/transport.ts';

export const AGENT_CERTIFICATE_ORGANIZATION = 'kontiki:agents';

/** The request methods that an agent may call on any node. */
const REQUESTS: ReadonlySet<string> = new Set([
  'agent.report',
  // Lets the nodes of one machine agree which of them yields when the machine is short of capacity.
  'kubelet.shortage',
  // Resolves the id of an image that is not in any registry.
  'kubelet.image.resolve',
  // Reads the records of replicated volumes, for the volume process.
  'volumes.ask',
]);
/**
 * The stream methods that an agent may open, each mapped to its handler's name. Where servers use the same method,
 * agents get a separate handler.
 */
const STREAMS: ReadonlyMap<string, string> = new Map([
  ['agent.api', 'agent.api'],
  // Downloads an image that is not in any registry.
  ['kubelet.image.save', 'kubelet.image.save.for-agent'],
  // Connects to Services when there are no routes to other machines.
  ['kubelet.dial', 'kubelet.dial.for-agent'],
  // Tells the agent which of its Pods are scraped, and where metrics and logs are sent.
  ['telemetry.cluster', 'telemetry.cluster'],
]);

export const isAgentLink = (link: TransportLink): boolean =>
  link.peer.organizations.includes(AGENT_CERTIFICATE_ORGANIZATION);

export const isRequestAllowedOnLink = (link: TransportLink, method: string): boolean =>
  !isAgentLink(link) || REQUESTS.has(method);

/** Returns the handler name for a stream on this link, or undefined if the peer may not open it. */
export const streamHandlerOf = (link: TransportLink, method: string): string | undefined =>
  isAgentLink(link) ? STREAMS.get(method) : method;
