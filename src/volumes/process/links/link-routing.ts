/** Passes what arrives on the links to the copies, writers and shared volumes of this node. Agents are checked first. */
import { AgentVolumeAccess } from './agent-access.ts';
import { FILES_LINK, type VolumeLinkEvents } from './links.ts';
import type { SharedVolumes } from '../machine.ts';
import type { NodeVolumeCopies } from '../copies/own-copies.ts';
import type { ServedVolume } from '../devices/served-volume.ts';
import type { VolumeProcessServices } from '../services.ts';

interface LinkReceivers extends Pick<VolumeProcessServices, 'clock' | 'records' | 'problems'> {
  copies: Pick<NodeVolumeCopies, 'received'>;
  shares: SharedVolumes;
  writerOf: (id: string) => ServedVolume | undefined;
  contentHandlerFor: VolumeLinkEvents['contentHandlerFor'];
  log: (message: string) => void;
}

export function routeVolumeLinkEvents(receivers: LinkReceivers): VolumeLinkEvents {
  const { clock, records, problems, copies, shares, writerOf, contentHandlerFor, log } = receivers;
  const agents = new AgentVolumeAccess({
    clock,
    problems,
    recordOf: (id) => records.get(id),
    ask: (agent, id) => records.agentsMay({ node: agent, id }),
  });
  return {
    received: (from, id, message, answer, isAgent) => {
      const deliver = (): void => copies.received(from, id, message, answer);
      // This response tells a writer that it was replaced.
      const refuse = (): void => answer({ type: 'refused', generation: records.get(id)?.generation ?? 0 });
      if (isAgent) agents.take(from, id, { deliver, refuse });
      else deliver();
    },
    answered: (node, id, message) => writerOf(id)?.receive(node, message),
    opened: (node, id) => {
      if (id === FILES_LINK) shares.linked(node);
      else writerOf(id)?.linked(node);
    },
    contentHandlerFor,
    lost: (node) => shares.unlinked(node),
    left: (node, hadFiles) => {
      agents.left(node);
      if (hadFiles) shares.closed(node);
    },
    asked: (from, id, data, answer, isAgent) => {
      const deliver = (): void => shares.received(from, id, data, answer);
      // A rejected request needs no response, because the sender repeats its hello while it waits for a file server.
      if (isAgent) agents.take(from, id, { deliver, refuse: () => undefined });
      else deliver();
    },
    filesAnswered: (node, id, data) => shares.answered(node, id, data),
    log,
  };
}
