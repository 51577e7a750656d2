/** Reads the objects for an explanation, with the permissions of the requesting user. */
import { ApiError, isApiError } from '#src/api/api-error.ts';
import type { ApiKind } from '#src/api/kinds.ts';
import type { KubeObject } from '#src/api/object.ts';
import type { Event } from '#src/api/objects/event.ts';
import { EVENTS, type ResourceRef } from '#src/api/resources.ts';
import type { Client } from '#src/client/client.ts';
import type { NodeProblem } from './node-problems.ts';

/** The scheduler's explanation of why a Pod is or is not scheduled. */
export interface SchedulingExplanation {
  fits: readonly { node: string; score: number; parts: Record<string, number> }[];
  refused: readonly { reason: string; nodes: readonly string[]; remedy?: string }[];
}

export interface ActorTransitionStep {
  at: string;
  event: string;
  from: string;
  to: string;
  /**
   * The states' names in the state machine, for cases where `from` and `to` have the names used by an earlier release.
   */
  lifecycleFrom?: string;
  lifecycleTo?: string;
  cause?: string;
  /** The object that `cause` names. */
  about?: { group: string; resource: string; namespace?: string; name: string };
}

export interface ExplainedObject {
  kind: ApiKind;
  object: KubeObject;
}

/** How many Events of one object are searched for the newest warning. */
const EVENTS_MAX = 500;
const REVIEWS: ResourceRef = { group: 'authorization.k8s.io', version: 'v1', resource: 'selfsubjectaccessreviews' };

export interface ExplainerObjectReader {
  /** Resolves a kind from any name that kubectl accepts: pods, pod, po, deployments.apps. @throws ApiError 400. */
  kind(type: string): ApiKind;
  /** Reads an object. @throws ApiError 404, 403. */
  get(kind: ApiKind, name: string, namespace: string): Promise<KubeObject>;
  /** Finds an object; undefined when there is none. @throws ApiError 403. */
  find(type: string, name: string, namespace: string): Promise<ExplainedObject | undefined>;
  /** All objects of a type in a namespace. @throws ApiError 403. */
  list<T extends KubeObject>(type: string, namespace: string): Promise<T[]>;
  /** Lists the objects of a type that `owner` controls or owns. @throws ApiError 403. */
  owned<T extends KubeObject>(type: string, owner: KubeObject): Promise<T[]>;
  named(type: string, object: KubeObject): ExplainedObject;
  /** Returns true if the user may read this object, and so know its name. */
  mayGet(object: { group: string; resource: string; namespace?: string; name: string }): Promise<boolean>;
  /**
   * Returns the newest warning Event about the object, optionally with a given reason; undefined if there is none, or
   * the user may not read Events.
   */
  warning(object: KubeObject, reason?: string): Promise<string | undefined>;
}

export function createExplainerObjectReader(client: Client): ExplainerObjectReader {
  const scope = (kind: ApiKind, namespace: string) => (kind.namespaced ? { namespace } : {});
  /** Caches the access review for each object, since many transitions name the same one. */
  const answers = new Map<string, Promise<boolean>>();
  const look: ExplainerObjectReader = {
    kind(type) {
      const [name = '', ...group] = type.toLowerCase().split('.');
      const found = client
        .kinds()
        .find(
          (kind) =>
            [kind.resource, kind.singular, ...kind.shortNames].includes(name) &&
            (group.length === 0 || kind.group === group.join('.')) &&
            kind.verbs.includes('get'),
        );
      if (found !== undefined) return found;
      throw new ApiError(400, 'BadRequest', `there is no type '${type}'; 'kubectl api-resources' lists them`);
    },
    get: (kind, name, namespace) => client.get(kind, name, scope(kind, namespace)),
    async find(type, name, namespace) {
      const kind = look.kind(type);
      try {
        return { kind, object: await look.get(kind, name, namespace) };
      } catch (error) {
        if (isApiError(error, 'NotFound')) return undefined;
        throw error;
      }
    },
    async list<T extends KubeObject>(type: string, namespace: string) {
      const kind = look.kind(type);
      return (await client.list<T>(kind, scope(kind, namespace))).items;
    },
    async owned<T extends KubeObject>(type: string, { metadata }: KubeObject) {
      const all = await look.list<T>(type, metadata?.namespace ?? '');
      return all.filter((object) => object.metadata?.ownerReferences?.some(({ uid }) => uid === metadata?.uid));
    },
    async mayGet(resourceAttributes) {
      const place = JSON.stringify(resourceAttributes);
      const answer = answers.get(place) ?? reviewed(client, resourceAttributes);
      answers.set(place, answer);
      return await answer;
    },
    named: (type, object) => ({ kind: look.kind(type), object }),
    async warning({ metadata }, reason) {
      const { namespace = 'default', uid = '' } = metadata ?? {};
      try {
        const fieldSelector = `involvedObject.uid=${uid},type=Warning${reason === undefined ? '' : `,reason=${reason}`}`;
        const { items } = await client.list<Event>(EVENTS, { namespace, fieldSelector, limit: EVENTS_MAX });
        const newest = items.toSorted((a, b) => (timeOf(a) < timeOf(b) ? 1 : -1))[0];
        return newest?.message;
      } catch (error) {
        if (isApiError(error)) return undefined;
        throw error;
      }
    },
  };
  return look;
}

const timeOf = ({ lastTimestamp, eventTime, metadata }: Event): string =>
  lastTimestamp ?? eventTime ?? metadata.creationTimestamp ?? '';

async function reviewed(client: Client, resourceAttributes: object): Promise<boolean> {
  const object: KubeObject & { spec: object } = {
    apiVersion: 'authorization.k8s.io/v1',
    kind: 'SelfSubjectAccessReview',
    spec: { resourceAttributes: { ...resourceAttributes, verb: 'get' } },
  };
  try {
    const { status } = (await client.create(REVIEWS, object)) as { status?: { allowed?: boolean } };
    return status?.allowed === true;
  } catch (error) {
    // An anonymous user may not even create an access review.
    if (isApiError(error)) return false;
    throw error;
  }
}

export interface CauseChainLink {
  /** The federation cluster that the object is in; absent for this cluster. */
  cluster?: string;
  kind: string;
  namespace?: string;
  name: string;
  state: string;
  waitsFor?: string;
  /**
   * The state of the object's state machine (docs/reference/lifecycles.md); absent if no actor manages the object, or
   * its node does not respond.
   */
  actor?: { state: string; waitsFor: string; lifecycleState?: string; guards?: string[]; actions?: string[] };
  /** The object's most recent state transitions, oldest first. */
  transitions: readonly ActorTransitionStep[];
  /** For an unscheduled Pod: the scheduler's result for each node. */
  placement?: SchedulingExplanation;
  /** The newest warning Event about the object. */
  warning?: string;
}

export interface CauseChainExplanation {
  /** The chain of objects from the requested one to the one that is the cause. */
  chain: CauseChainLink[];
  /** The node problems that affect these objects; absent if there are none, or the user may not read Nodes. */
  problems?: NodeProblem[];
  /** The remedy, in one sentence. */
  remedy?: string;
}
