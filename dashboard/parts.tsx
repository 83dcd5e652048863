/** Components shared by several views. */
import type { ComponentChildren } from "preact";
import { useEffect, useRef, useState } from "preact/hooks";

/** A status label. The color is redundant with the text, for accessibility. */
export function Status({ kind, children }: { kind: "good" | "bad" | "warn" | "quiet"; children: ComponentChildren }) {
  return <span class={`mark ${kind}`}>{children}</span>;
}

export interface Alert {
  readonly text: string;
  readonly link: string;
  /** Defaults to `bad`. */
  readonly kind?: "bad" | "warn";
}

export function ErrorMessage({ error }: { error: Error | null }) {
  return error === null ? null : <p class="error" role="alert">{error.message}</p>;
}

export function Search(
  { label, value, onInput }: { label: string; value: string; onInput: (text: string) => void },
) {
  return (
    <input
      type="search"
      aria-label={label}
      placeholder={label}
      value={value}
      onInput={(event) => onInput(event.currentTarget.value)}
    />
  );
}

export interface Stat {
  readonly name: string;
  readonly value: string;
  readonly note?: string;
}

/** A row of summary statistics. */
export function Stats({ label, stats }: { label: string; stats: readonly Stat[] }) {
  return (
    <dl class="stats" aria-label={label}>
      {stats.map(({ name, value, note }) => (
        <div key={name}>
          <dt>{name}</dt>
          <dd>
            <b>{value}</b>
            {note !== undefined && <small>{note}</small>}
          </dd>
        </div>
      ))}
    </dl>
  );
}

/** The header of a view. It takes the focus on navigation, so that a screen reader announces the new view. */
export function ViewHeader({ title, children }: { title: ComponentChildren; children?: ComponentChildren }) {
  const heading = useRef<HTMLHeadingElement>(null);
  useEffect(() => {
    document.title = `${heading.current?.textContent} – Sentinel`;
    // Do not move the focus on the initial page load.
    if (hasOpened) heading.current?.focus({ preventScroll: true });
    hasOpened = true;
  }, []);
  return (
    <header class="view">
      <h1 ref={heading} tabIndex={-1}>{title}</h1>
      {children}
    </header>
  );
}

let hasOpened = false;

export interface ActionProps {
  /** The label of both the button that opens the dialog and the submit button. */
  readonly title: string;
  readonly isDangerous?: boolean;
  /** Performs the action. If it rejects, the dialog shows the error message. */
  readonly run: (form: FormData) => Promise<void>;
  readonly onOpen?: () => void;
  readonly children: ComponentChildren;
}

/** A button that opens a confirmation dialog and runs the action when the dialog is submitted. */
export function Action({ title, isDangerous = false, run, onOpen, children }: ActionProps) {
  const dialog = useRef<HTMLDialogElement>(null);
  const [error, setError] = useState<Error | null>(null);
  const [isBusy, setBusy] = useState(false);
  const open = (): void => {
    onOpen?.();
    dialog.current?.showModal();
  };
  const submit = async (event: SubmitEvent): Promise<void> => {
    event.preventDefault();
    setBusy(true);
    setError(null);
    try {
      await run(new FormData(event.currentTarget as HTMLFormElement));
      dialog.current?.close();
    } catch (thrown) {
      setError(thrown as Error);
    }
    setBusy(false);
  };
  return (
    <>
      <button type="button" class={isDangerous ? "danger" : ""} onClick={open}>
        {title}
      </button>
      <dialog ref={dialog} aria-label={title} onClose={() => setError(null)}>
        <form onSubmit={submit}>
          <h2>{title}</h2>
          {children}
          <ErrorMessage error={error} />
          <footer>
            <button type="button" onClick={() => dialog.current?.close()}>Cancel</button>
            <button type="submit" class={isDangerous ? "danger" : "main"} disabled={isBusy}>{title}</button>
          </footer>
        </form>
      </dialog>
    </>
  );
}
