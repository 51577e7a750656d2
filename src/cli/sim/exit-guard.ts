/** Keeps a user's module from ending the command with an exit code of its own choice, and without a verdict. */

/** Kontiki itself exits at once only after a signal, with 128 plus its number, and in the watchdog. */
const SIGNALLED_MIN = 128;

let guards = 0;
let unguarded: NodeJS.Process['exit'];

/** While `work` runs, `process.exit` throws, so the call is reported like any other error of that module. */
export async function runWithExitGuard<T>(work: () => Promise<T>): Promise<T> {
  if (guards === 0) {
    unguarded = process.exit.bind(process);
    const guarded = (code?: number | string | null): never => {
      if (Number(code) >= SIGNALLED_MIN) return unguarded(code);
      throw new Error(`it called process.exit(${code ?? ''}), which a module of an experiment must not do`);
    };
    process.exit = Object.assign(guarded, { unguarded });
  }
  guards += 1;
  try {
    return await work();
  } finally {
    guards -= 1;
    if (guards === 0) process.exit = unguarded;
  }
}
