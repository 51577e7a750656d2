/**
 * Encodes batch item outcomes as bytes, for sessions and snapshots. As objects, the results of a thousand transactions
 * would be five thousand allocations that V8 must copy, mark and free, for a response that is rarely needed again.
 */
import type { BatchItemOutcome, TransactionResult } from '#src/base/store/command.ts';
import type { ByteReader, ByteWriter } from './bytes.ts';

export const UNKNOWN_BATCH_ITEM_OUTCOME: BatchItemOutcome = { type: 'unknown' };

export function writeBatchItemOutcome(writer: ByteWriter, outcome: BatchItemOutcome): void {
  writer.byte(outcome.type === 'done' ? 1 : 0);
  if (outcome.type !== 'done') return;
  writer.varint(outcome.results.length);
  for (const result of outcome.results) {
    writer.byte(result.ok ? 1 : 0);
    if (result.ok) {
      writeNumbers(writer, result.revisions);
      writeNumbers(writer, result.deleted);
    } else {
      writer.byte(result.failed.type === 'condition' ? 1 : 0);
      writer.varint(result.failed.index);
      writer.varint(result.actualRevision);
    }
  }
}

/** Skips an outcome without decoding it, and returns its number of results. */
export function skipBatchItemOutcome(reader: ByteReader): number {
  if (reader.byte() === 0) return 0;
  const results = reader.varint();
  for (let left = results; left > 0; left--) {
    if (reader.byte() === 1) {
      for (let numbers = reader.varint(); numbers > 0; numbers--) reader.varint();
      for (let numbers = reader.varint(); numbers > 0; numbers--) reader.varint();
    } else {
      reader.byte();
      reader.varint();
      reader.varint();
    }
  }
  return results;
}

export function readBatchItemOutcome(reader: ByteReader): BatchItemOutcome {
  if (reader.byte() === 0) return UNKNOWN_BATCH_ITEM_OUTCOME;
  const results: TransactionResult[] = [];
  for (let left = reader.varint(); left > 0; left--) results.push(readResult(reader));
  return { type: 'done', results };
}

function readResult(reader: ByteReader): TransactionResult {
  if (reader.byte() === 1) return { ok: true, revisions: readNumbers(reader), deleted: readNumbers(reader) };
  const type = reader.byte() === 1 ? 'condition' : 'operation';
  return { ok: false, failed: { type, index: reader.varint() }, actualRevision: reader.varint() };
}

function writeNumbers(writer: ByteWriter, numbers: readonly number[]): void {
  writer.varint(numbers.length);
  for (const number of numbers) writer.varint(number);
}

function readNumbers(reader: ByteReader): number[] {
  const numbers: number[] = [];
  for (let left = reader.varint(); left > 0; left--) numbers.push(reader.varint());
  return numbers;
}
