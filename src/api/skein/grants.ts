/** Where `skein access grant` keeps its ServiceAccounts. */

/** No grant reaches this namespace, because its holder could make tokens for the others. */
export const ACCESS_NAMESPACE = 'skein-access';
