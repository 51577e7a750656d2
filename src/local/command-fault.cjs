/** The fault `command`. It runs on the user's machine, and never on a node. CommonJS, as inject-fault.cjs. */
const { spawn } = require('node:child_process');

const STEP_MS = 300_000;
const OUTPUT_CHARACTERS_MAX = 500;
/**
 * The undo runs when the standard input closes, which the kernel does however this process ends. It also runs after a
 * command that failed, which may have done half of its work. Its output is collected first, since a program that
 * prints to a process that is gone would be ended by that.
 */
const SCRIPT = `trap : PIPE TERM
sh -c "$1" </dev/null >&2; echo $?; read -r _
said=$(sh -c "$2" </dev/null 2>&1); code=$?; [ $code = 0 ] || echo "$said" >&2; exit $code`;

async function runCommandFault({ target: command, undo, forMs }, { env, cwd, signal: over }) {
  const child = spawn('/bin/sh', ['-c', SCRIPT, 'kontiki-fault', command, undo ?? ':'], { env, cwd, detached: true });
  let output = '';
  child.stderr.setEncoding('utf8').on('data', (text) => (output = (output + text).slice(-OUTPUT_CHARACTERS_MAX)));
  child.stdin.on('error', () => undefined); // The shell has exited, which `exited` reports.
  const signalAll = () => {
    try {
      if (child.pid !== undefined) process.kill(-child.pid, 'SIGTERM');
    } catch {
      // Nothing of it is left.
    }
  };
  // What the command has left in the background ends with the fault. A daemon of its own session may still hold the pipes.
  const exited = new Promise((resolve) => {
    child.on('error', ({ code }) => resolve(code)).on('close', (code, signal) => resolve(code ?? signal));
    child.on('exit', () => {
      signalAll();
      setTimeout(() => child.stderr.destroy(), 1000).unref();
    });
  });
  const inTime = (step) => {
    const timer = setTimeout(signalAll, STEP_MS);
    return step.finally(() => clearTimeout(timer));
  };
  const finish = () => {
    child.stdin.end();
    return inTime(exited);
  };
  const failure = (text, code) =>
    Object.assign(new Error(`'${text}' exited with code ${code}${output && `: ${output.trim()}`}`), {
      code: 'POD_FAULT_COMMAND',
    });
  const code = await inTime(
    Promise.race([new Promise((resolve) => child.stdout.once('data', (text) => resolve(Number(text)))), exited]),
  );
  if (code !== 0) {
    await finish();
    throw failure(command, code);
  }
  let endNow;
  const due = new Promise((resolve) => (endNow = resolve));
  const timer = setTimeout(() => endNow(), forMs);
  over?.addEventListener('abort', endNow);
  const ended = due.then(async () => {
    clearTimeout(timer);
    over?.removeEventListener('abort', endNow);
    const undoCode = await finish();
    if (undoCode !== 0) throw failure(undo, undoCode);
    const did = `the command${undo === undefined ? '' : ' and its undo'} exited with code 0`;
    return [{ pod: '', acted: true, did, notReached: [] }];
  });
  return { ended, endNow };
}

module.exports = { runCommandFault };
