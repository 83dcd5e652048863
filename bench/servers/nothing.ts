/** An empty program, used to measure the startup time of the runtime itself. */
export {};
