/**
 * The names that a link between clusters asks for (SNI). The name says who dials, so that the other side can ask for the certificate that
 * it has pinned for exactly this member:
 *
 *   MEMBER.FEDERATION.kontiki-federation             a link that this member has dialed
 *   back-NUMBER.MEMBER.FEDERATION.kontiki-federation one that was asked for, because the other side cannot dial this member
 */

export const SUFFIX = '.kontiki-federation';
/** The stream that forwards a link to the cluster's leader from the node that accepted it. */
export const RELAY = 'federation.link';
const NAME =
  /^(?:back-(\d{1,15})\.)?([a-z0-9](?:[-a-z0-9]{0,61}[a-z0-9])?(?:\.[1-9]\d{0,8})?)\.([0-9a-f-]{36})\.kontiki-federation$/;

export interface LinkName {
  member: string;
  federationId: string;
  /** The number of the request that this link answers. */
  back?: number | undefined;
}

export function formatLinkName({ member, federationId, back }: LinkName): string {
  return `${back === undefined ? '' : `back-${back}.`}${member}.${federationId}${SUFFIX}`;
}

export function parseLinkName(name: string): LinkName | undefined {
  const [, back, member, federationId] = NAME.exec(name) ?? [];
  if (member === undefined || federationId === undefined) return undefined;
  return { member, federationId, ...(back === undefined ? {} : { back: Number(back) }) };
}
