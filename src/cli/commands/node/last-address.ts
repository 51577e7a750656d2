/**
 * Reads the address that a node had at its last start. A node restarted without address flags keeps that address, so
 * that the other nodes can find it.
 */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { isLoopbackAddress } from '#src/cluster/reach.ts';
import { API_ADDRESS_FILE, PEER_ADDRESS_FILE } from '#src/host/last-addresses.ts';
import { isHostNameOrIpv4 } from '#src/node/settings/addresses.ts';
import { readHostFlag, type ParsedFlags, readPortFlags } from '../../usage.ts';

interface Place {
  host: string;
  port: number;
}

function placeIn(text: string | undefined): Place | undefined {
  const [, host, port] = /^([^\s:]+):(\d{1,5})\s*$/.exec(text ?? '') ?? [];
  return host !== undefined && isHostNameOrIpv4(host) ? { host, port: Number(port) } : undefined;
}

function textOf(file: string): string | undefined {
  try {
    return readFileSync(file, 'utf8');
  } catch {
    return undefined; // The node has never started, or an earlier release started it.
  }
}

/**
 * Reads the node's address from identity.json, for a data directory that was restored or that an earlier release
 * created.
 */
function placeFromIdentity(data: string): Place | undefined {
  try {
    const {
      nodeName,
      member = nodeName,
      peers,
    } = JSON.parse(textOf(join(data, 'identity.json')) ?? '{}') as {
      nodeName?: string;
      member?: string;
      peers?: Record<string, string>;
    };
    return placeIn(peers?.[member ?? '']);
  } catch {
    return undefined; // Ignore the error here; the node reports an invalid file when it starts.
  }
}

/**
 * Returns the last API address of a node that an earlier release created, since the node may have moved after it
 * joined. A loopback address is ignored: it only means that the node was started without --host, so the node goes back
 * to the address that it joined with.
 */
const movedTo = (api: Place | undefined): Place | undefined =>
  api && !isLoopbackAddress(`${api.host}:${api.port}`) ? api : undefined;

/** Returns the host and ports from the flags, defaulting to those of the node's last start. */
export function resolveNodeAddress(flags: ParsedFlags, data: string): { host: string; port: number; peerPort: number } {
  const api = placeIn(textOf(join(data, API_ADDRESS_FILE)));
  const last = placeIn(textOf(join(data, PEER_ADDRESS_FILE)));
  const first = placeFromIdentity(data);
  const peer = last ?? first;
  const given = (name: string): boolean => flags.values[name] !== undefined;
  const ports = readPortFlags(
    given('port') || api === undefined ? flags : { ...flags, values: { ...flags.values, port: String(api.port) } },
  );
  const isSamePort = api === undefined || ports.port === api.port;
  return {
    host: given('host') ? readHostFlag(flags) : ((last ?? movedTo(api) ?? first ?? api)?.host ?? readHostFlag(flags)),
    port: ports.port,
    peerPort: given('peer-port') || !isSamePort ? ports.peerPort : (peer?.port ?? ports.peerPort),
  };
}
