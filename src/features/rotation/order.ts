/** Reads the body of `POST /skein/v1/rotation`. */
import { badRequest } from '../../api/errors.js';
import { MAX_GRACE_SECONDS, type RotationOrder } from '../../api/skein/key-rotation.js';
import { isRecord } from '../../base/is-record.js';

/** Throws an `ApiError`. */
export function parseOrder(body: Buffer): RotationOrder {
  let fields: unknown;
  try {
    fields = JSON.parse(body.toString());
  } catch (error) {
    throw badRequest('the body must be a JSON object', error);
  }
  if (!isRecord(fields)) throw badRequest('the body must be a JSON object');
  const { peers, without, graceSeconds } = fields as Readonly<Record<string, unknown>>;
  const isGrace = typeof graceSeconds === 'number' && graceSeconds >= 0 && graceSeconds <= MAX_GRACE_SECONDS;
  if (graceSeconds !== undefined && !isGrace)
    throw badRequest(`graceSeconds must be between 0 and ${MAX_GRACE_SECONDS}`);
  return {
    ...(peers === undefined ? {} : { peers: textsOf('peers', peers) }),
    ...(without === undefined ? {} : { without: textsOf('without', without) }),
    ...(isGrace ? { graceSeconds } : {}),
  };
}

function textsOf(field: string, value: unknown): string[] {
  if (!Array.isArray(value) || !value.every((one) => typeof one === 'string'))
    throw badRequest(`${field} must be a list of strings`);
  return value;
}
