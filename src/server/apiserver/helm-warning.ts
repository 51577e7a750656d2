/**
 * Tells a user of Helm about the setting `omitDefinitions`. Helm rejects a chart whose CRD already exists, with a
 * client-side error that the server cannot change. But Helm reads the CRD first, and prints the warnings in that
 * response.
 */
import type { CustomResourceDefinition } from '#src/api/custom/definition.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import { CUSTOM_RESOURCE_DEFINITIONS } from '#src/api/resources.ts';
import { CLUSTER_SETTINGS_RESOURCE } from '#src/client/cluster-settings.ts';
import { isBuiltInCrd } from '#src/server/registry/default-objects.ts';
import type { RawObject } from '#src/server/registry/reads/raw.ts';
import type { ApiExchange } from './exchange.ts';

/** Adds a warning to the response if Helm reads a built-in CRD that the setting can remove. */
export function warnHelmOfBuiltInCrd(exchange: ApiExchange, kind: ApiKind, raw: RawObject): void {
  if (kind.resource !== CUSTOM_RESOURCE_DEFINITIONS.resource || kind.group !== CUSTOM_RESOURCE_DEFINITIONS.group)
    return;
  if (exchange.request.headers['user-agent']?.startsWith('Helm/') !== true) return;
  const definition = raw.object(true) as CustomResourceDefinition;
  const { group } = definition.spec;
  if (!isBuiltInCrd(definition) || group === CLUSTER_SETTINGS_RESOURCE.group) return;
  exchange.warn(
    `the CRDs of ${group} are built into Kontiki. If Helm cannot import them, add ${group} to spec.omitDefinitions ` +
      "with 'kubectl edit settings cluster'; see 'Charts that bring built-in definitions' in docs/settings.md",
  );
}
