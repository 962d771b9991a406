import { readFileSync } from 'node:fs';

/** The TLS options in a kubeconfig that an agent wrote. Loading a YAML parser would double the time of a request. */
export function credentialsIn(kubeconfig) {
  const words = readFileSync(kubeconfig, 'utf8').split(/\s+/);
  const field = (name) => Buffer.from(words[words.indexOf(`${name}-data:`) + 1], 'base64');
  return { ca: field('certificate-authority'), cert: field('client-certificate'), key: field('client-key') };
}
