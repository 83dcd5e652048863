/** Polyfills `Promise.withResolvers`, the only API used by @platformatic/kafka that Node.js 20 lacks. */
Promise.withResolvers ??= function () {
  let resolve;
  let reject;
  const promise = new Promise((onResolve, onReject) => {
    resolve = onResolve;
    reject = onReject;
  });
  return { promise, resolve, reject };
};
