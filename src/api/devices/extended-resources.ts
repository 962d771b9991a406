/** Names of extended resources, such as `example.com/gpu`. */
import { qualifiedName } from '../names.js';

export function isExtendedResource(name: string): boolean {
  const isNative = !name.includes('/') || name.includes('kubernetes.io/');
  return !isNative && !name.startsWith('requests.') && qualifiedName(`requests.${name}`).length === 0;
}
