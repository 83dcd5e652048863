/** The name and version reported to clients and users. A test checks that the version matches package.json. */
export const PROGRAM_NAME = "sentinel";
export const PROGRAM_VERSION = "0.2.0";
