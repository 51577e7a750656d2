/** Notices within a second that a firewall has changed, or that an nftables table was removed, as by `flush ruleset`. */
import { createHash } from 'node:crypto';
import { createLoop } from '#src/base/loop.ts';
import { unrefClock } from '../clock.ts';
import { hasNftType, NFT_MSG, nftAttributeOf, nftRequest, nftRequestByName, openNftNetlink } from './nft-netlink.ts';
import { isClusterNftTable } from './service-nftables.ts';

const POLL_MS = 1000;
/** A missing table is reported this often, because a restart of the firewall flushes twice. */
const MISSING_REPORTS_MAX = 5;

const NFPROTO_IPV4 = 2;
/** The attribute that has the table's name, in a table, a chain and a rule alike. */
const NFTA_TABLE_NAME = 1;
const NFTA_TABLE = { FLAGS: 2, HANDLE: 4 };
const NFTA_CHAIN = { HANDLE: 2, POLICY: 5 };
const NFTA_RULE_HANDLE = 3;
const NFTA_GEN_ID = 1;
/** A new table, chain or rule gets a new handle. A rule's content is left out, since its counters change all the time. */
const FIREWALL_ATTRIBUTES = [
  [NFT_MSG.GETTABLE, [NFTA_TABLE.HANDLE, NFTA_TABLE.FLAGS]],
  [NFT_MSG.GETCHAIN, [NFTA_CHAIN.HANDLE, NFTA_CHAIN.POLICY]],
  [NFT_MSG.GETRULE, [NFTA_RULE_HANDLE]],
] as const;

/**
 * Calls `removed` when the table `ip NAME` has disappeared or been replaced, and `changed` when the tables, chains or rules
 * of another program have. Returns the function that stops this. Without FFI it does nothing, and only the periodic checks
 * of the rules remain. It never notices a change of a set's elements, or a rule that is replaced in place.
 */
export function watchNftTable(name: string, removed: () => void, changed?: () => void): () => void {
  const kernel = openNftNetlink();
  if (kernel === undefined) return () => undefined;
  const request = nftRequestByName(NFT_MSG.GETTABLE, { family: NFPROTO_IPV4, attribute: NFTA_TABLE_NAME, name });
  /** Identifies the table: one that is created again has another handle. */
  let handle = handleIn(kernel.ask(request));
  let reportsLeft = handle === undefined ? 0 : MISSING_REPORTS_MAX;
  let hasExisted = handle !== undefined;
  const generationRequest = nftRequest(NFT_MSG.GETGEN);
  let generation = generationIn(kernel.ask(generationRequest));
  let firewalls = hashFirewalls();
  const hasFirewallChanged = (): boolean => {
    const before = { generation, firewalls };
    generation = generationIn(kernel.ask(generationRequest));
    if (generation === before.generation) return false;
    firewalls = hashFirewalls();
    return firewalls === undefined || firewalls !== before.firewalls;
  };
  const run = (): void => {
    const now = handleIn(kernel.ask(request));
    const isRemoved = now === undefined ? reportsLeft > 0 : hasExisted && now !== handle;
    reportsLeft = now === undefined ? Math.max(0, reportsLeft - 1) : MISSING_REPORTS_MAX;
    hasExisted ||= now !== undefined;
    handle = now;
    if (isRemoved) removed();
    if (hasFirewallChanged() || isRemoved) changed?.();
  };
  const loop = createLoop({ clock: unrefClock, run, pauseMs: POLL_MS });
  loop.start();
  return () => {
    loop.stop();
    kernel.close();
  };
}

/** Hashes the tables that belong to no cluster. Returns undefined if the ruleset cannot be read, or is too large. */
function hashFirewalls(): string | undefined {
  const kernel = openNftNetlink();
  if (kernel === undefined) return undefined;
  const hash = createHash('sha256');
  try {
    const isWhole = FIREWALL_ATTRIBUTES.every(([type, attributes]) =>
      kernel.dump(type, (message) => {
        const table = nftAttributeOf(message, NFTA_TABLE_NAME)?.toString('latin1') ?? '';
        if (isClusterNftTable(table)) return;
        hash.update(table);
        for (const attribute of attributes) hash.update(nftAttributeOf(message, attribute) ?? '');
      }),
    );
    return isWhole ? hash.digest('hex') : undefined;
  } finally {
    kernel.close();
  }
}

/** The table's handle in a reply. Undefined if the reply is an error, as for a missing table. */
function handleIn(reply: Buffer): bigint | undefined {
  if (!hasNftType(reply, NFT_MSG.NEWTABLE)) return undefined;
  // Before Linux 4.16, tables have no handles.
  return nftAttributeOf(reply, NFTA_TABLE.HANDLE)?.readBigUInt64BE() ?? 0n;
}

/** The number that the kernel raises with each transaction on the tables of this network namespace. */
const generationIn = (reply: Buffer): number | undefined =>
  hasNftType(reply, NFT_MSG.NEWGEN) ? nftAttributeOf(reply, NFTA_GEN_ID)?.readUInt32BE() : undefined;
