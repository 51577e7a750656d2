/** The validated settings of one node. setting-table.ts has a row for each, with its meaning. */
import { invalidFieldError } from '#src/base/validators.ts';
import type { ExternalAuthSettings } from '#src/server/registry/config.ts';
import type { TelemetrySettings } from '#src/telemetry/settings.ts';
import { isLoopbackHost, WILDCARD_LISTEN_ADDRESS } from './addresses.ts';
import { parseSetting, settingSection, type SettingValues } from './setting-row.ts';
import { NODE_SETTING_ROWS } from './setting-table.ts';

export { isNodeName, NODE_NAME_REQUIREMENT_TEXT } from './setting-table.ts';
export { KUBERNETES_DEFAULT_TIMINGS, type NodeTimingSettings, parseNodeTimingSettings } from './times.ts';

type NodeSettings = SettingValues<typeof NODE_SETTING_ROWS>;

export interface NodeConfig extends Omit<NodeSettings, 'role' | 'telemetry' | 'authentication' | 'authorization'> {
  /** Absent on a server. */
  role?: 'agent';
  /** If absent, this node keeps no metrics and logs. */
  telemetry?: TelemetrySettings;
  /** The settings `authentication` and `authorization`. */
  access?: ExternalAuthSettings;
}

export type ControllerProcessMode = NonNullable<NodeConfig['controllers']>['process'];

/** The part of the data directory with the log, the vote and snapshots. */
export const CONSENSUS_DIRECTORY = 'consensus';

const ALL_SETTINGS = settingSection(
  NODE_SETTING_ROWS,
  ({ role, telemetry, authentication, authorization, ...others }): NodeConfig => {
    const { api, peer } = others;
    if (peer.port === api.port)
      throw invalidFieldError('peer.port', peer.port, 'another port than that of the API (api.port)');
    if (api.sharedPort === api.port || api.sharedPort === peer.port)
      throw invalidFieldError('api.sharedPort', api.sharedPort, "another port than the node's own");
    const exposed = [api.host, peer.host].find((host) => !isLoopbackHost(host));
    if (others.local === true && exposed !== undefined)
      throw invalidFieldError('local', true, `false for a node that listens at ${exposed}`);
    return {
      ...others,
      ...(role === 'agent' && { role }),
      ...(telemetry && { telemetry }),
      access: { oidc: authentication.oidc, tokenWebhook: authentication.webhook, accessWebhook: authorization.webhook },
    };
  },
);

/** Validates the settings from a configuration file or flags. @throws CONFIG_INVALID, AUDIT_POLICY. */
export const parseNodeConfig = (input: unknown): NodeConfig => parseSetting(ALL_SETTINGS, input, '');

/**
 * Returns the HOST:PORT at which clients reach this node's API. If the API listens on all addresses, the advertised
 * peer host is used.
 */
export function apiAddressOf({ api, peer }: Pick<NodeConfig, 'api' | 'peer'>): string {
  return `${apiHostOf({ api, peer })}:${api.port}`;
}

export function apiHostOf({ api, peer }: Pick<NodeConfig, 'api' | 'peer'>): string {
  return api.host === WILDCARD_LISTEN_ADDRESS ? peer.advertise.slice(0, peer.advertise.lastIndexOf(':')) : api.host;
}
