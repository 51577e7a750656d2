/** Wrong values in each field of each built-in kind: the same ones refused, with the same reasons? */
import type { Case, Json } from '../case.ts';
import { wrongValues } from '../fields.ts';
import { KINDS } from '../objects.ts';

export default (openapi: Json): Case[] => wrongValues(openapi, KINDS);
