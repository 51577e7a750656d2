/**
 * The CEL authorizer library, as in `authorizer.group('apps').resource('deployments').check('create').allowed()`. It
 * builds the authorization request, and the caller decides it.
 */
import type { CelFunctionDefinitions } from '../library.ts';
import { CelOpaqueValue, type CelValue } from '../values.ts';

/** The attributes of an authorization check. `path` is set for non-resource URLs. */
export interface CelAuthorizationRequest {
  readonly user?: { readonly serviceAccount: { readonly namespace: string; readonly name: string } };
  readonly verb: string;
  readonly path?: string;
  readonly group?: string;
  readonly resource?: string;
  readonly subresource?: string;
  readonly namespace?: string;
  readonly name?: string;
  readonly fieldSelector?: string;
  readonly labelSelector?: string;
}

/** Decides authorization checks synchronously, from local state. */
export interface CelAuthorizer {
  decide(question: CelAuthorizationRequest): {
    readonly allowed: boolean;
    readonly reason?: string;
    /** Set when the check could not be decided; `allowed` is false then. */
    readonly error?: string;
  };
}

type Check = Omit<CelAuthorizationRequest, 'verb'>;

class AuthorizerCheckBuilder extends CelOpaqueValue {
  readonly typeName: string;
  readonly authorizer: CelAuthorizer;
  readonly check: Check;
  readonly #requestResource: Check | undefined;
  constructor(typeName: string, authorizer: CelAuthorizer, check: Check, requestResource?: Check) {
    super();
    this.#requestResource = requestResource;
    this.typeName = typeName;
    this.authorizer = authorizer;
    this.check = check;
  }

  override field(name: string): CelValue | undefined {
    if (name !== 'requestResource' || this.#requestResource === undefined) return undefined;
    return new AuthorizerCheckBuilder(RESOURCE, this.authorizer, this.#requestResource);
  }

  equals(other: CelOpaqueValue): boolean {
    return this === other;
  }
}

class Decision extends CelOpaqueValue {
  readonly typeName = 'kubernetes.authorization.Decision';
  readonly decision: ReturnType<CelAuthorizer['decide']>;
  constructor(decision: ReturnType<CelAuthorizer['decide']>) {
    super();
    this.decision = decision;
  }

  equals(other: CelOpaqueValue): boolean {
    return this === other;
  }
}

const ROOT = 'kubernetes.authorization.Authorizer';
const PATH = 'kubernetes.authorization.PathCheck';
const GROUP = 'kubernetes.authorization.GroupCheck';
const RESOURCE = 'kubernetes.authorization.ResourceCheck';
const DECISION = 'kubernetes.authorization.Decision';
/** The cost of one check, as in Kubernetes. It is high because a check may read all role bindings. */
const CHECK_COST = 350_000;

/**
 * Builds the CEL value of the variable `authorizer`, including its field `authorizer.requestResource`. The variable is
 * declared with the named authorizer type or as dyn.
 */
export function celAuthorizerValue(authorizer: CelAuthorizer, requestResource?: Check): CelValue {
  return new AuthorizerCheckBuilder(ROOT, authorizer, {}, requestResource);
}

const next = (typeName: string, change: (argument: string) => Check) => (args: readonly CelValue[]) => {
  const [asking, argument] = args as [AuthorizerCheckBuilder, string];
  return new AuthorizerCheckBuilder(typeName, asking.authorizer, { ...asking.check, ...change(argument) });
};

const decide: CelFunctionDefinitions[string] = (args, context) => {
  const [asking, verb] = args as [AuthorizerCheckBuilder, string];
  context.charge(CHECK_COST);
  return new Decision(asking.authorizer.decide({ ...asking.check, verb }));
};

const decision = (value: CelValue | undefined): ReturnType<CelAuthorizer['decide']> => (value as Decision).decision;

export const authorizerCelFunctions: CelFunctionDefinitions = {
  [`${ROOT}.path(string): ${PATH}`]: next(PATH, (path) => ({ path })),
  [`${PATH}.check(string): ${DECISION}`]: decide,
  [`${ROOT}.group(string): ${GROUP}`]: next(GROUP, (group) => ({ group })),
  [`${ROOT}.serviceAccount(string, string): ${ROOT}`]: (args) => {
    const [asking, namespace, name] = args as [AuthorizerCheckBuilder, string, string];
    return new AuthorizerCheckBuilder(ROOT, asking.authorizer, {
      ...asking.check,
      user: { serviceAccount: { namespace, name } },
    });
  },
  [`${GROUP}.resource(string): ${RESOURCE}`]: next(RESOURCE, (resource) => ({ resource })),
  [`${RESOURCE}.subresource(string): ${RESOURCE}`]: next(RESOURCE, (subresource) => ({ subresource })),
  [`${RESOURCE}.namespace(string): ${RESOURCE}`]: next(RESOURCE, (namespace) => ({ namespace })),
  [`${RESOURCE}.name(string): ${RESOURCE}`]: next(RESOURCE, (name) => ({ name })),
  [`${RESOURCE}.fieldSelector(string): ${RESOURCE}`]: next(RESOURCE, (fieldSelector) => ({ fieldSelector })),
  [`${RESOURCE}.labelSelector(string): ${RESOURCE}`]: next(RESOURCE, (labelSelector) => ({ labelSelector })),
  [`${RESOURCE}.check(string): ${DECISION}`]: decide,
  [`${DECISION}.allowed(): bool`]: ([value]) => decision(value).allowed,
  [`${DECISION}.reason(): string`]: ([value]) => decision(value).reason ?? '',
  [`${DECISION}.errored(): bool`]: ([value]) => decision(value).error !== undefined,
  [`${DECISION}.error(): string`]: ([value]) => decision(value).error ?? '',
};
