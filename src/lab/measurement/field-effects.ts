/**
 * Finds the fields of a measurement's file that have no effect in any variant. A field that acts in one variant is not
 * reported, since all variants share the top-level fields. Pure.
 */
import type { YamlField } from '#src/lab/fields.ts';

export class FieldEffects {
  readonly #fields = new Map<unknown, { field: YamlField; acts: boolean; whyNot: string }>();

  note(field: YamlField, acts: boolean, whyNot: string): void {
    if (field.isGiven && this.#fields.get(field.node)?.acts !== true)
      this.#fields.set(field.node, { field, acts, whyNot });
  }

  noteIdle(): void {
    for (const { field, acts, whyNot } of this.#fields.values()) if (!acts) field.noteIdle(whyNot);
  }
}
