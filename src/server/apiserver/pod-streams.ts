/** Serves exec, attach and port-forward for a Pod, after the user has been authorized and the Pod has been found. */
import type { Pod } from '#src/api/objects/pod.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { HttpUpgrade } from '#src/base/ports/http.ts';
import type { Peers } from '#src/base/ports/peers.ts';
import { acceptChannelWebSocket } from './base64-channels.ts';
import { openKubeletStream } from './kubelet-stream.ts';
import {
  EXEC_PROTOCOL_V5,
  type ExecRequest,
  execRequestOf,
  relayWebSocketExec,
  WEBSOCKET_EXEC_PROTOCOLS,
} from './pod-exec.ts';
import {
  forwardPortsOverWebSocket,
  parsePortForwardPorts,
  PORT_FORWARD_CHANNEL_PROTOCOLS,
  PORT_FORWARD_PROTOCOL,
  PORT_FORWARD_TUNNEL_PROTOCOL,
  PortForwarder,
} from './port-forward.ts';
import { ExecStreams, relaySpdyExec, SPDY_EXEC_PROTOCOLS } from './spdy-exec.ts';
import { connectionUpgradeKind, negotiateSpdy, negotiateWebSocket } from './stream-negotiation.ts';
import { acceptSpdy, acceptSpdyOverWebSocket } from './stream-socket.ts';

export interface PodStreamUpgrade {
  upgrade: HttpUpgrade;
  query: URLSearchParams;
  pod: Pod;
  streams: Peers;
  clock: Clock;
}

/** Serves the stream. The caller must have checked the permission. @throws ApiError before the handshake. */
export async function servePodStream(asked: PodStreamUpgrade, what: string): Promise<void> {
  if (what === 'portforward') await servePortForward(asked);
  else await serveExec(asked, what === 'attach');
}

async function serveExec({ upgrade, query, pod, streams, clock }: PodStreamUpgrade, attach: boolean): Promise<void> {
  const { headers } = upgrade.request;
  const request = execRequestOf(query, pod, attach);
  const isSpdy = connectionUpgradeKind(headers) === 'spdy';
  // If the WebSocket is rejected, kubectl retries with SPDY and shows the error from that attempt.
  const protocol = isSpdy
    ? negotiateSpdy(headers, SPDY_EXEC_PROTOCOLS)
    : negotiateWebSocket(headers, WEBSOCKET_EXEC_PROTOCOLS);
  const stream = await openKubeletStream(streams, pod, { method: 'kubelet.exec', header: request });
  if (isSpdy && protocol !== undefined) {
    const collected = new ExecStreams(request);
    const served = acceptSpdy(upgrade, protocol, { clock, onStream: (opened) => collected.add(opened) });
    await relaySpdyExec(served, stream, { streams: collected, protocol, clock });
  } else {
    const socket = await acceptChannelWebSocket(upgrade, protocol);
    if (protocol !== EXEC_PROTOCOL_V5) socket.send(new Uint8Array([firstOutput(request)]));
    await relayWebSocketExec(socket, stream, { protocol: protocol ?? '', clock });
  }
}

/**
 * Returns the first output channel. As in Kubernetes, an empty message on it signals to clients of the older protocols
 * that the command has started.
 */
function firstOutput({ stdout, stderr }: ExecRequest): number {
  if (stdout) return 1;
  return stderr ? 2 : 3;
}

async function servePortForward({ upgrade, query, pod, streams, clock }: PodStreamUpgrade): Promise<void> {
  const { headers } = upgrade.request;
  const target = { streams, clock, pod };
  if (connectionUpgradeKind(headers) === 'spdy') {
    const protocol = negotiateSpdy(headers, [PORT_FORWARD_PROTOCOL]);
    const forwarder = new PortForwarder(target);
    await acceptSpdy(upgrade, protocol, { clock, onStream: (stream) => forwarder.add(stream) }).closed;
    return;
  }
  const protocol = negotiateWebSocket(headers, [PORT_FORWARD_TUNNEL_PROTOCOL, ...PORT_FORWARD_CHANNEL_PROTOCOLS]);
  if (protocol === PORT_FORWARD_TUNNEL_PROTOCOL) {
    const forwarder = new PortForwarder(target);
    const onStream = forwarder.add.bind(forwarder);
    await (
      await acceptSpdyOverWebSocket(upgrade, protocol, { clock, onStream })
    ).closed;
    return;
  }
  const ports = parsePortForwardPorts(query);
  await forwardPortsOverWebSocket(await acceptChannelWebSocket(upgrade, protocol), target, ports);
}
