import { useState } from "preact/hooks";
import type { Cluster } from "./api_types.ts";
import { call } from "./api.ts";
import { usePolling } from "./use_polling.ts";

/** Ready-to-run example commands, for getting started with an empty broker. */
export function TryIt() {
  const cluster = usePolling((signal) => call<Cluster>("v1/cluster?limit=1", { signal }), 60_000).value;
  const http = shellQuote(new URL(".", location.href).href.replace(/\/$/, ""));
  const [first] = cluster?.nodes ?? [];
  const host = first?.host.includes(":") ? `[${first.host}]` : first?.host;
  const commands = [
    [
      "Produce a record",
      `curl -s ${http}/v1/topics/greetings/records -H 'content-type: application/json' -d '{"value":"Hello, log!"}'`,
    ],
    ["Tail the topic", `curl -sN ${http}/v1/topics/greetings/records -H 'accept: text/event-stream'`],
    [
      "Produce with a Kafka client",
      `echo 'from kcat' | kcat -b ${shellQuote(`${host}:${first?.port}`)} -P -t greetings`,
    ],
  ] as const;
  return (
    <section>
      <h2>Connect</h2>
      <dl class="commands">
        {commands.map(([title, command]) => (
          <div key={title}>
            <dt>{title}</dt>
            <dd>
              <code tabIndex={0}>{command}</code>
              <Copy text={command} />
            </dd>
          </div>
        ))}
      </dl>
      <p class="quiet">
        <a href="openapi.json">OpenAPI document</a> · <a href="metrics">Prometheus metrics</a>
      </p>
    </section>
  );
}

export function Copy({ text }: { text: string }) {
  const [isCopied, setCopied] = useState(false);
  // The Clipboard API is available only in secure contexts (HTTPS or localhost).
  if (!isSecureContext) return null;
  const copy = async (): Promise<void> => {
    await navigator.clipboard.writeText(text);
    setCopied(true);
    setTimeout(() => setCopied(false), 2_000);
  };
  return <button type="button" onClick={copy}>{isCopied ? "Copied" : "Copy"}</button>;
}

/** Quotes `text` for a POSIX shell if it contains special characters. */
function shellQuote(text: string): string {
  return /^[A-Za-z0-9._~:/[\]-]*$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;
}
