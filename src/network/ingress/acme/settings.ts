/** The cluster's certificate authority, which its administrator sets in a ConfigMap. Without it no certificate is ordered. Pure. */
import { CLUSTER_SETTINGS_NAME } from '#src/client/cluster-settings.ts';

/**
 * The ACME certificate authority that the cluster's administrator has configured. Without it no certificate is ordered.
 */
export interface AcmeAuthoritySettings {
  directory: string;
  email?: string;
  authorityPem?: string;
  /**
   * The name of a Secret in the settings' namespace, with the `id` and `key` of an existing account at the authority
   * (external account binding).
   */
  externalAccount?: string;
}

const KEYS = ['directory', 'email', 'agreeToTerms', 'authority', 'externalAccount'];
const HOW = `'kubectl edit settings ${CLUSTER_SETTINGS_NAME}', and set spec.certificates with directory and agreeToTerms`;

/**
 * Parses the ACME settings. `data` is undefined if no authority is configured. A problem names the field and what to
 * write there.
 */
export function parseAcmeSettings(
  data: Readonly<Record<string, string>> | undefined,
): AcmeAuthoritySettings | { problem: string } {
  if (data === undefined) return { problem: `no certificate authority is named: ${HOW}` };
  const get = (key: string): string => data[key]?.trim() ?? '';
  const unknown = Object.keys(data).find((key) => !KEYS.includes(key));
  if (unknown !== undefined) return { problem: `'${unknown}' is no setting; there are ${KEYS.join(', ')}` };
  const [directory, email, authority, externalAccount] = ['directory', 'email', 'authority', 'externalAccount'].map(
    get,
  ) as [string, string, string, string];
  if (!/^https:\/\/[^\s/]+/.test(directory) || !URL.canParse(directory))
    return { problem: `directory '${directory}' must be the https:// URL of an ACME directory` };
  if (get('agreeToTerms') !== 'true')
    return { problem: 'agreeToTerms must be "true", after you have read the terms of the authority' };
  if (email !== '' && !/^[^\s@,]+@[^\s@,]+$/.test(email)) return { problem: `email '${email}' must be one address` };
  if (authority !== '' && !authority.includes('-----BEGIN CERTIFICATE-----'))
    return { problem: 'authority must be a certificate in PEM' };
  return {
    directory,
    ...(email === '' ? {} : { email }),
    ...(authority === '' ? {} : { authorityPem: authority }),
    ...(externalAccount === '' ? {} : { externalAccount }),
  };
}
