/** The Linux implementation of FuseConnection. Owns: the descriptor. */
import { closeSync, writeSync } from 'node:fs';
import { Socket } from 'node:net';
import { errorMessageOf } from '#src/base/errors.ts';
import { loadPipeHandleClass } from '#src/volumes/process/devices/fuse.ts';
import { SHARED_FUSE_REQUEST_BYTES_MAX } from '#src/volumes/shared/kernel.ts';
import type { FuseConnection } from '#src/volumes/shared/ports.ts';

export class LinuxFuseConnection implements FuseConnection {
  readonly descriptor: number;
  #socket: Socket | undefined;
  #isEnded = false;
  #isPaused = false;

  /** `descriptor` must already be mounted. */
  constructor(descriptor: number) {
    this.descriptor = descriptor;
  }

  async serve(events: Parameters<FuseConnection['serve']>[0]): Promise<void> {
    const Pipe = await loadPipeHandleClass();
    const handle = new Pipe(0);
    const code = handle.open(this.descriptor);
    if (code !== 0) throw new Error(`the descriptor of a FUSE folder cannot be watched: error ${code}`);
    const buffer = Buffer.allocUnsafeSlow(SHARED_FUSE_REQUEST_BYTES_MAX);
    const callback = (length: number): boolean => {
      events.take(buffer.subarray(0, length));
      return !this.#isPaused;
    };
    const options = { handle, onread: { buffer, callback } };
    const socket = new Socket(options as unknown as ConstructorParameters<typeof Socket>[0]);
    this.#socket = socket;
    socket.on('error', () => undefined);
    socket.on('close', () => {
      this.#isEnded = true;
      events.ended();
    });
    socket.resume();
  }

  setPaused(isPaused: boolean): void {
    if (this.#socket === undefined || this.#isEnded || isPaused === this.#isPaused) return;
    this.#isPaused = isPaused;
    if (isPaused) this.#socket.pause();
    else this.#socket.resume();
  }

  write(bytes: Uint8Array): void {
    if (this.#isEnded) return;
    try {
      writeSync(this.descriptor, bytes);
    } catch (error) {
      // ENOENT means that the caller was interrupted, or that the kernel does not know this file. ENODEV and EPERM mean
      // that the folder was unmounted.
      if (!['ENOENT', 'ENODEV', 'EPERM'].includes((error as NodeJS.ErrnoException).code ?? ''))
        process.emitWarning(`a FUSE request was not answered: ${errorMessageOf(error)}`);
    }
  }

  tryWrite(bytes: Uint8Array): boolean {
    // After closing, the descriptor number may already belong to another file.
    if (this.#isEnded) return false;
    try {
      writeSync(this.descriptor, bytes);
      return true;
    } catch {
      return false;
    }
  }

  close(): void {
    if (this.#socket === undefined) closeSync(this.descriptor);
    this.#socket?.destroy();
  }
}
