/**
 * Imports modules that users write: rules, policies, consensus cores, controllers and invariants. `npm init` declares a
 * project as CommonJS, and Node then rejects `export` in its .ts and .js files. Here each file's own syntax decides its
 * format, whatever the project declares.
 */
import { readFileSync } from 'node:fs';
import { registerHooks, type ResolveFnOutput } from 'node:module';
import { fileURLToPath } from 'node:url';

const MODULE_SYNTAX = /^(export\s+[^\s=]|import\s+(?!type\s)[\w{*'"])/m;
const COMMONJS_SYNTAX = /^(module\.exports|exports\.\w+)\s*=/m;

export async function importUserModule(url: string): Promise<Record<string, unknown>> {
  const hooks = registerHooks({ resolve: (specifier, context, next) => withModuleFormat(next(specifier, context)) });
  try {
    return (await import(url)) as Record<string, unknown>;
  } finally {
    hooks.deregister();
  }
}

/** Chooses the module format of a user's file. Files in node_modules keep the format that they declare. */
export function withModuleFormat(found: ResolveFnOutput): ResolveFnOutput {
  const [, extension] = /^file:[^?]*\.(ts|js)(\?|$)/.exec(found.url) ?? [];
  if (extension === undefined || found.format?.startsWith('module') === true || found.url.includes('/node_modules/'))
    return found;
  const source = readFileSync(fileURLToPath(found.url), 'utf8');
  if (!MODULE_SYNTAX.test(source) || COMMONJS_SYNTAX.test(source)) return found;
  return { ...found, format: extension === 'ts' ? 'module-typescript' : 'module' };
}
