import type { Action, CreateTopic, Target } from "./actions";
import type { Outcome } from "./outcome";
export declare class Control {
    #private;
    readonly control: string;
    constructor(control: string, options?: {
        token?: string;
    });
    request<Result = unknown>(method: string, path: string, body?: unknown): Promise<Result>;
    perform(action: Action): Promise<Outcome>;
    createTopic(topic: string, options?: Omit<CreateTopic, "topic">): Promise<void>;
    produce(topic: string, values: string[], partition?: number): Promise<number>;
    values(topic: string, partition?: number): Promise<(string | null)[]>;
    leader(topic: string, partition?: number): Promise<number | null>;
    kill(node: Target): Promise<number>;
    start(node: Target): Promise<number>;
    heal(): Promise<void>;
    reset(): Promise<void>;
}
