/** Node.js gives each address of a host but the last only 250 ms, which is too little for a distant receiver. */
export const CONNECT_OPTIONS = { autoSelectFamilyAttemptTimeout: 2_000 };
