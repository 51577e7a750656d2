/** Loads modules with rules or policies that an experiment names, and checks rules before a Raft core uses them. */
import { registerHooks, type ResolveHookSync } from 'node:module';
import { pathToFileURL } from 'node:url';
import { errorMessageOf, KontikiError } from '#src/base/errors.ts';
import { importUserModule, withModuleFormat } from '#src/drivers/user-modules.ts';
import { type RaftRules, TODAYS_RULES } from '#src/consensus/raft/rules.ts';

/** Loads and validates Raft rules, reloading the module each time. @throws LAB_RULES. */
export async function loadRaftRules(path: string | undefined): Promise<Partial<RaftRules> | undefined> {
  if (path === undefined) return undefined;
  const refuse = (why: string): never => {
    throw new KontikiError('LAB_RULES', `${path} ${why}`, 'never');
  };
  const rules = await loadFreshModuleExport(path);
  if (typeof rules !== 'object' || rules === null) refuse("must have its rules as 'export default { … }'");
  const known = Object.keys(TODAYS_RULES);
  for (const [name, rule] of Object.entries(rules as object)) {
    if (!known.includes(name)) refuse(`has '${name}', which is not a rule; the rules are ${known.join(', ')}`);
    if (typeof rule !== 'function') refuse(`has '${name}' as ${typeof rule}; a rule is a function`);
  }
  return rules as Partial<RaftRules>;
}

/** How many times this process has loaded a module. */
let readings = 0;

/** Loads the default export of a module, or a named one as in `policies.ts#bestFit`. @throws LAB_RULES. */
export async function loadFreshModuleExport(path: string | undefined): Promise<unknown> {
  if (path === undefined) return undefined;
  const [, file = path, name = 'default'] = /^(.*\.[mc]?[jt]s)(?:#(\w+))?$/.exec(path) ?? [];
  const module = await loadFreshModule(file);
  if (name === 'default' || name in module) return module[name];
  const why = `it has no export '${name}'; there are ${Object.keys(module).join(', ')}`;
  throw new KontikiError('LAB_RULES', `${path} cannot be imported: ${why}`, 'never');
}

/**
 * Loads a module without any state from an earlier run. Node never frees a module, so many runs need several processes.
 * @throws LAB_RULES.
 */
export async function loadFreshModule(path: string): Promise<Record<string, unknown>> {
  // A query string is added to the URL, because Node reloads a module only when its URL differs.
  const mark = readings === 0 ? '' : `?reading=${readings}`;
  readings += 1;
  const hooks = mark === '' ? undefined : registerHooks({ resolve: marking(mark) });
  try {
    return await importUserModule(pathToFileURL(path).href + mark);
  } catch (error) {
    throw new KontikiError('LAB_RULES', `${path} cannot be imported: ${errorMessageOf(error)}`, 'never', error);
  } finally {
    hooks?.deregister();
  }
}

/**
 * A resolve hook that passes a module's cache-busting query (`mark`) on to the files that it imports, so that each run
 * loads them afresh. Packages and Kontiki's own files keep no state of a run, and stay cached.
 */
function marking(mark: string): ResolveHookSync {
  const program = new URL('../', import.meta.url).href;
  return (specifier, context, next) => {
    const found = withModuleFormat(next(specifier, context));
    const isOwn = /^\.{1,2}\//.test(specifier) && context.parentURL?.endsWith(mark) === true;
    // Node caches CommonJS modules by path, whatever the URL is.
    if (!isOwn || found.url.startsWith(program) || found.format?.startsWith('commonjs') === true) return found;
    return { ...found, url: found.url + mark };
  };
}
