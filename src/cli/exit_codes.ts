/** Process exit codes. */
export const EXIT_DONE = 0;
export const EXIT_FAILED = 1;
export const EXIT_WRONG_USAGE = 2;
/**
 * The node was removed from its cluster, or another broker has its bucket. A restart cannot help, so the systemd unit does
 * not attempt one.
 */
export const EXIT_REMOVED = 3;
