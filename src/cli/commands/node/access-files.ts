/** Replaces file references in the `authentication` and `authorization` settings with the files' contents. */
import { errorMessageOf, type KontikiError } from '#src/base/errors.ts';
import { invalidFieldError } from '#src/base/validators.ts';
import { readTextFile } from '#src/host/user-files.ts';
import { InvalidSettingError } from '#src/node/settings/setting-row.ts';
import { readKubeconfigCredentials } from '../../local/user-kubeconfig.ts';

type Fields = Record<string, unknown>;

/**
 * Returns the settings with the referenced files inlined. Errors in other settings are reported later, by the code that
 * reads them.
 * @throws CONFIG_INVALID.
 */
export function inlineAuthSettingsFiles(settings: unknown): unknown {
  const caFile = inlined(
    settings,
    ['authentication', 'oidc', 'caFile'],
    'a PEM file with the CA certificate',
    (file) => ({
      authorityPem: readTextFile(file),
    }),
  );
  const secret = inlined(
    caFile,
    ['authentication', 'oidc', 'clientSecretFile'],
    "a file with the client's secret",
    (file) => ({ clientSecret: readTextFile(file).trim() }),
  );
  return ['authentication', 'authorization'].reduce<unknown>(
    (all, section) =>
      inlined(all, [section, 'webhook', 'kubeconfigFile'], 'a kubeconfig that names the webhook', (file) => ({
        server: reviewServerIn(file),
      })),
    secret,
  );
}

function reviewServerIn(file: string): object {
  const { server, token, authorityPem, certificatePem, privateKeyPem } = readKubeconfigCredentials(file);
  if (!server.startsWith('https://')) throw new Error(`its server ${JSON.stringify(server)} is not an https:// URL`);
  const all = { url: server, token, authorityPem, certificatePem, privateKeyPem };
  return Object.fromEntries(Object.entries(all).filter(([, value]) => value !== undefined));
}

function inlined(
  settings: unknown,
  [section, part, name]: readonly [string, string, string],
  want: string,
  read: (file: string) => object,
): unknown {
  const outer = (settings as Record<string, Fields | undefined> | null)?.[section];
  const inner = outer?.[part] as Fields | undefined;
  const file = inner?.[name];
  if (file === undefined) return settings;
  const wrong = (reason: string, error?: unknown): KontikiError =>
    new InvalidSettingError(invalidFieldError(`${section}.${part}.${name}`, file, want + reason), error);
  if (typeof file !== 'string' || file === '') throw wrong('');
  const { [name]: _file, ...others } = inner ?? {};
  try {
    return { ...(settings as Fields), [section]: { ...outer, [part]: { ...others, ...read(file) } } };
  } catch (error) {
    throw wrong(`: ${errorMessageOf(error)}`, error);
  }
}
