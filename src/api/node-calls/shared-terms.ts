/** The deadlines, media types and parameters that several parts of the table of methods use. */
import * as z from 'zod/mini';
import { matching, text } from './fields.js';

export const SECOND = 1_000;
export const MINUTE = 60 * SECOND;
export const MIB = 2 ** 20;
export const USUAL = { silenceMs: 2 * MINUTE };
export const ON_POOL = { ...USUAL, waitsFor: 'pool' } as const;
export const BYTES = 'application/octet-stream';
export const TAR = 'application/x-tar';

export const name = matching(/^[\w.-]{1,253}$/);
export const byteCount = z.optional(matching(/^\d{1,15}$/));
export const claim = { namespace: text, claim: text };
