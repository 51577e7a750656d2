/** Finds the node's ports that ufw or firewalld closes, and words the one command that opens them. Pure. */
import type { ServedPort } from '#src/base/ports/dataplane.ts';
import { findRefusingChain, parseFirewalldInput, parseIptablesInput } from './input-rules.ts';

export type PortFirewall = 'ufw' | 'firewalld';

export interface ClosedPort extends ServedPort {
  /** True if a rule of the administrator refuses it, which a rule that opens it must precede. */
  isDenied: boolean;
}

/** The machine as a firewall's rules see it. */
export interface FirewalledHost {
  ip: string | undefined;
  device: string | undefined;
  podRange: string;
}

const DENYING_CHAIN = /^ufw-user-input$|^filter_IN_.*_(?:pre|deny)$/;

/** `rules` is the output of `iptables -S` for ufw, and of `nft list table inet firewalld` for firewalld. */
export function findClosedPorts(
  firewall: PortFirewall,
  rules: string,
  served: readonly ServedPort[],
  host: FirewalledHost,
): ClosedPort[] {
  const ruleset = firewall === 'ufw' ? parseIptablesInput(rules) : parseFirewalldInput(rules);
  return served.flatMap((one) => {
    const chain = findRefusingChain(ruleset, { ...host, port: one.port, isPublic: one.use === 'Ingress' });
    return chain === undefined ? [] : [{ ...one, isDenied: DENYING_CHAIN.test(chain) }];
  });
}

/** The command that opens these ports, and lets these ranges of Pods in. It lasts beyond a reboot. */
export function openingCommand(
  firewall: PortFirewall,
  { ports, ranges }: { ports: readonly ClosedPort[]; ranges: readonly string[] },
  { rules, host }: { rules: string; host: FirewalledHost },
): string {
  if (firewall === 'ufw') {
    const plain = ports.filter(({ isDenied }) => !isDenied).map(({ port }) => port);
    const denied = ports.filter(({ isDenied }) => isDenied).map(({ port }) => port);
    return [
      ...ranges.map((range) => `ufw allow from ${range}`),
      ...inUfwRules(plain).map((some) => `ufw allow ${some}/tcp`),
      // Without the address, ufw would take it for the denying rule, and skip it.
      ...inUfwRules(denied).map((some) => `ufw prepend allow proto tcp to ${host.ip ?? 'any'} port ${some}`),
    ].join(' && ');
  }
  // A device that no rule names is in the default zone.
  const zones = rules.matchAll(/iifname "(.*?)" (?:jump|goto) filter_IN_(?!policy_)(\S+)/g);
  const zone = [...zones].find(([, device]) => device === host.device)?.[2];
  const opened = ports.map(({ port, isDenied }) =>
    isDenied
      ? `--add-rich-rule='rule priority=-32768 port port=${port} protocol=tcp accept'`
      : `--add-port=${port}/tcp`,
  );
  const changes = [
    ranges.length === 0 ? [] : ['--zone=trusted', ...ranges.map((range) => `--add-source=${range}`)],
    opened.length === 0 || zone === undefined ? opened : [`--zone=${zone}`, ...opened],
  ].filter((flags) => flags.length > 0);
  return [...changes.map((flags) => `firewall-cmd --permanent ${flags.join(' ')}`), 'firewall-cmd --reload'].join(
    ' && ',
  );
}

const UFW_RULE_PORTS_MAX = 15;

const inUfwRules = (ports: readonly number[]): string[] =>
  [...Map.groupBy(ports, (_, index) => Math.floor(index / UFW_RULE_PORTS_MAX)).values()].map((some) => some.join());

/** Formats ports as `80, 443 (Ingress) and 6443 (API)`. */
export const formatServedPorts = (ports: readonly ServedPort[]): string =>
  new Intl.ListFormat('en-GB').format(
    [...Map.groupBy(ports, ({ use }) => use)].map(
      ([use, some]) => `${some.map(({ port }) => port).join(', ')} (${use})`,
    ),
  );
