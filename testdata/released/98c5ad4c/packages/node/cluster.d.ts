/// <reference lib="esnext.disposable" preserve="true" />
import { Control } from "./control";
export interface ClusterOptions {
    brokers?: number;
    preset?: "fast" | null;
    config?: Record<string, string | number | boolean>;
    args?: readonly string[];
    binary?: string;
    token?: string;
}
export declare class Cluster extends Control {
    #private;
    readonly bootstrap: string;
    readonly brokers: string[];
    readonly pid: number;
    static start(options?: ClusterOptions): Promise<Cluster>;
    private constructor();
    get log(): string;
    close(): Promise<void>;
    [Symbol.asyncDispose](): Promise<void>;
}
