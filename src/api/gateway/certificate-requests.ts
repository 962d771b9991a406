/** Annotations with which Ingresses and Gateways request the certificates that they name. */
import type { KubeObject } from '../object.js';

/** Names the issuer on Secrets that skein has filled by ACME. Other Secrets must not be replaced. */
export const ISSUER = 'skein.dev/acme-server';

const ASKS = 'kubernetes.io/tls-acme';
/** cert-manager's own annotations: an object with one of them is left to it. */
const OTHERS = /^(cert-manager\.io|certmanager\.k8s\.io)\//;

const asksOthers = ({ metadata: { annotations = {} } }: KubeObject) =>
  Object.keys(annotations).some((key) => OTHERS.test(key));

/** Whether the cluster itself is to get them. */
export const asksForCertificates = (object: KubeObject): boolean =>
  object.metadata.annotations?.[ASKS] === 'true' && !asksOthers(object);

/** Whether a Secret that is missing is on its way. */
export const expectsCertificates = (object: KubeObject): boolean => asksForCertificates(object) || asksOthers(object);
