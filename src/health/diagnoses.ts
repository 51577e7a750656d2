/** Gives the judge (why/why.ts) its sources on a server, and runs it over all objects for the dashboard and `status`. */
import type { Secret } from '#src/api/objects/namespace.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { ResourceRef } from '#src/api/resources.ts';
import { isKontikiError } from '#src/base/errors.ts';
import type { Clock } from '#src/base/ports/clock.ts';
import type { Crypto } from '#src/base/ports/crypto.ts';
import { TimeSlicer } from '#src/base/slices.ts';
import type { Identity } from '#src/client/client.ts';
import type { DiagnosesResponse } from './answers/answers.ts';
import type { Registry } from '#src/server/registry/registry.ts';
import { createSurveyClients, type SurveyClients } from './survey-client.ts';
import type { ExplanationSources } from './why/finding.ts';
import { createExplainerObjectReader, type ExplainerClient } from './why/read-objects.ts';
import { recordObservations } from './why/recording.ts';
import { diagnoseAllObjects, type SurveyOptions } from './why/survey.ts';

const OBJECTS_PER_SLICE = 200;

/** Returns the sources that read more than the user may: `system` is a client with all permissions. */
export function privilegedSourcesOf(
  client: ExplainerClient,
  crypto: Pick<Crypto, 'describeCertificate'>,
): Required<Pick<ExplanationSources, 'system' | 'certificate'>> {
  const system = createExplainerObjectReader(client);
  return {
    system,
    async certificate(namespace, name) {
      const secret = (await system.find('secrets', name, namespace))?.object as Secret | undefined;
      try {
        return secret && crypto.describeCertificate(atob(secret.data?.['tls.crt'] ?? ''));
      } catch (error) {
        // A Secret without a valid certificate is a problem of the routing table.
        if (isKontikiError(error, 'CERTIFICATE_INVALID')) return undefined;
        throw error;
      }
    },
  };
}

export type LiveSources = (
  identity: Identity,
) => Pick<ExplanationSources, 'placement' | 'copies' | 'movesPodsEarly' | 'observe' | 'protection'>;

export interface SurveyedCluster {
  registry: Registry;
  clock: Clock;
  crypto: Crypto;
  objects: { cached(): Promise<(resource: ResourceRef) => KubeObject[] | undefined> };
  /** Returns what running nodes know. Without it, only objects are judged. */
  live?: LiveSources;
}

/** Returns the sources with which a user's view of many objects is judged. */
export async function openSurvey(
  { registry, clock, crypto, objects, live }: SurveyedCluster,
  { identity, namespace = '' }: { identity: Identity; namespace?: string },
): Promise<{ sources: ExplanationSources; clients: SurveyClients }> {
  const unasked = (): Promise<undefined> => Promise.resolve(undefined);
  const clients = createSurveyClients({ registry, identity, namespace, cached: await objects.cached() });
  const sources: ExplanationSources = {
    client: clients.user,
    nowMs: clock.wallMs(),
    placement: unasked,
    ...privilegedSourcesOf(clients.system, crypto),
    ...live?.(identity),
    // The reports of state machines only add detail to a chain, and would cost a request for each object.
    controller: unasked,
    kubelet: unasked,
  };
  return { sources, clients };
}

export function createClusterDiagnoser(
  options: SurveyedCluster & Pick<SurveyOptions, 'onSite'>,
): (identity: Identity, namespace: string, isRecorded?: boolean) => Promise<DiagnosesResponse> {
  const { clock } = options;
  return async (identity, namespace, isRecorded = false) => {
    const { sources, clients } = await openSurvey(options, { identity, namespace });
    const slices = new TimeSlicer(clock, OBJECTS_PER_SLICE);
    const pause = () => (slices.isOver(1) ? slices.next() : undefined);
    const recording = isRecorded ? recordObservations(sources) : undefined;
    const diagnoses = await diagnoseAllObjects(recording?.sources ?? sources, {
      namespace,
      pause,
      onSite: options.onSite,
    });
    return {
      atMs: sources.nowMs,
      diagnoses,
      hidden: clients.hidden(),
      unobserved: sources.observe?.unobserved() ?? [],
      ...(recording && { observations: recording.recorded }),
    };
  };
}
