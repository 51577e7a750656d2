/** Blocks this process, as a machine with busy CPUs would, without using CPU time that other test processes need. */
export function standStill(ms: number): void {
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, ms);
}
