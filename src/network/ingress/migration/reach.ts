/** Decides whether a class, a Gateway or an entry point was for everybody. No object says so, so names and the user's word count. Pure. */
import { PRIVATE_NAME, PUBLIC_NAME } from '../class/entrance.ts';

/** It is no address, so what is applied with it stays closed. */
export const ADDRESS_PLACEHOLDER = 'PRIVATE-ADDRESSES-OF-THE-NODES';

/** What the user has said about the old cluster and the new one. */
export interface ReachChoices {
  publicNames?: readonly string[] | undefined;
  privateNames?: readonly string[] | undefined;
  /** The addresses of the new nodes at which private sites answer. */
  privateAddresses?: string | undefined;
}

/** What is `unclear` is kept private, since a public site that is down gets noticed, and a private one that is public does not. */
export type Reach = 'public' | 'private' | 'unclear';

export interface ReachEvidence {
  name: string;
  /** Something else than its name shows that it was private, such as the annotation of an internal load balancer. */
  seemsPrivate?: boolean;
  /** Its address may have kept others out: it has asked for a certain one, or is behind a tunnel. */
  isDoubtful?: boolean;
  /** The user has said that one of its addresses was public. */
  hasPublicPart?: boolean;
}

/** Returns what `--public` or `--private` says of a name. */
export function statedReachOf(name: string, { publicNames = [], privateNames = [] }: ReachChoices): Reach | undefined {
  const isIn = (names: readonly string[]): boolean => names.some((one) => one.toLowerCase() === name.toLowerCase());
  if (isIn(privateNames)) return 'private';
  return isIn(publicNames) ? 'public' : undefined;
}

/** Judges the classes, or the Gateways, of one cluster together. The only one that is not private is the public one. */
export function reachesOf(all: readonly ReachEvidence[], choices: ReachChoices): Reach[] {
  const known = all.map(({ name, seemsPrivate, isDoubtful, hasPublicPart }): Reach | undefined => {
    const stated = statedReachOf(name, choices) ?? (hasPublicPart === true ? 'public' : undefined);
    if (stated !== undefined) return stated;
    if (seemsPrivate === true || PRIVATE_NAME.test(name)) return 'private';
    // A class called `external` may well be behind a tunnel that asks for a login.
    if (isDoubtful === true) return 'unclear';
    return PUBLIC_NAME.test(name) ? 'public' : undefined;
  });
  const isOnly = known.filter((reach) => reach !== 'private').length === 1;
  return known.map((reach) => reach ?? (isOnly ? 'public' : 'unclear'));
}

export const unclearReachMessage = (kind: string, name: string): string =>
  `whether ${kind} ${name} was for everybody: say --public ${name} or --private ${name}`;
