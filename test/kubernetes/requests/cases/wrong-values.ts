/**
 * Cases that put wrong values in each field of each built-in kind, to check that both servers reject the same ones for
 * the same reasons.
 */
import type { Case, Json } from '../case.ts';
import { wrongValues } from '../fields.ts';
import { KINDS } from '../objects.ts';

export default (openapi: Json): Case[] => wrongValues(openapi, KINDS);
