/** The grammar of image references (distribution/reference), as far as defaulting needs it. */

const MAX_NAME = 255;
const HOST_LABEL = /^[a-zA-Z0-9](?:[a-zA-Z0-9-]*[a-zA-Z0-9])?$/;
const SEPARATORS = /__|[._]|-+/;

function isRegistry(text: string): boolean {
  const host = text.replace(/:\d{1,5}$/, '');
  return /^\[[a-fA-F0-9:]+\]$/.test(host) || host.split('.').every((label) => HOST_LABEL.test(label));
}

const isComponent = (text: string) => text.split(SEPARATORS).every((word) => /^[a-z0-9]+$/.test(word));

/** Whether a reference without tag and digest is one. An image ID is not. */
export function isRepositoryName(name: string): boolean {
  // A name without a path is short for one below `library/`.
  if (name.length + (name.includes('/') ? 0 : 'library/'.length) > MAX_NAME || /^[a-f0-9]{64}$/.test(name))
    return false;
  const [first = '', ...rest] = name.split('/');
  return (isComponent(first) || (rest.length > 0 && isRegistry(first))) && rest.every(isComponent);
}
