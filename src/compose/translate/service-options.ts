/** The `x-skein` of a service. */
import type { Field } from './field.js';

/** Whether it publishes the service under a host name. */
export const hasRoute = (service: Field): boolean =>
  ['host', 'port', 'path', 'tls'].some((key) => service.get('x-skein').has(key));

/** Whether the service's names have its containers' own addresses, and never that of its Service (ADR 75). */
export const hasDirectNames = (service: Field): boolean =>
  service.get('x-skein').get('addresses').choice('stable', 'containers') === 'containers';
