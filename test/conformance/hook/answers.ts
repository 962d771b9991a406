/** What webhooks answer, in the test's process and in a pod. */
import type { Json } from '../framework/http.js';

/** Gives the response's fields for what it is asked. */
export type Answer = (request: Json) => Promise<Json> | Record<string, unknown>;

export const ALLOWED: Json = { allowed: true };
export const denied = (message: string): Json => ({ allowed: false, status: { message } });
export const patched = (...operations: Json[]): Json => ({
  allowed: true,
  patchType: 'JSONPatch',
  patch: Buffer.from(JSON.stringify(operations)).toString('base64'),
});

export const judgeData: Answer = ({ operation, object, oldObject }) => {
  if (operation === 'DELETE')
    return oldObject?.data?.['webhook-e2e-test'] === 'webhook-nondeletable' ? denied('it may not be deleted') : ALLOWED;
  return object?.data?.['webhook-e2e-test'] === 'webhook-disallow' ? denied('the data is unwanted') : ALLOWED;
};

/** The answers that the helper image's webhook gives, each under its name as the path. */
export const NAMED_ANSWERS = {
  configmaps: judgeData,
  pods: ({ object }) =>
    object.spec.containers.some(({ name }: Json) => name === 'webhook-disallow')
      ? denied('the container is unwanted')
      : ALLOWED,
  hang: () => new Promise<Json>(() => undefined),
  marker: () => denied('marked'),
} as const satisfies Record<string, Answer>;

export type AnswerName = keyof typeof NAMED_ANSWERS;
