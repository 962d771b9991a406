/** What the agent's thread needs of the configuration at run time. Apart from the schema, so that the thread does not load zod. */

export const DEFAULT_DATA_DIR = '/var/lib/skein';

/** Whether pods are containers with addresses of their own. */
export const runsPods = ({ runtime }: { readonly runtime: string }): boolean =>
  runtime === 'docker' || runtime === 'containerd' || runtime === 'cri';
