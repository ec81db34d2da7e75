using System.Diagnostics;
using MassTransit;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;
using Npgsql;

namespace Shop;

public static class MassTransitService
{
    public static async Task Run(HostApplicationBuilder builder, Uri brokerUrl, string task)
    {
        var services = builder.Services;
        // PRINTED AddMassTransit
        services.Configure<MassTransitHostOptions>(options => options.WaitUntilStarted = true);
        using var host = builder.Build();
        await host.StartAsync();
        await (task == "send" ? Send(host) : Serve(host, task == "report"));
    }

    static async Task Send(IHost host)
    {
        var bus = host.Services.GetRequiredService<IBus>();
        var id = Guid.NewGuid();
        await bus.Publish(new OrderPaid(7, 19.90m), context => context.MessageId = id);
        await bus.Publish(new OrderPaid(7, 19.90m), context => context.MessageId = id);
        var answer = await bus.CreateRequestClient<GetQuote>().GetResponse<Quote>(new GetQuote("tea"));
        Console.WriteLine(answer.Message);
        foreach (var address in new[] { "exchange:unbound", "exchange:bound", "queue:payments" })
        {
            var endpoint = await bus.GetSendEndpoint(new Uri(address));
            await endpoint.Send(new OrderPaid(8, 5m));
            Console.WriteLine($"sent to {address}");
        }
    }

    static async Task Serve(IHost host, bool report)
    {
        var bus = host.Services.GetRequiredService<IBus>();
        if (report) bus.ConnectConsumeObserver(new Reporter());
        await bus.ConnectReceiveEndpoint("price_list", e => e.Handler<PriceChanged>(Print)).Ready;
        await bus.ConnectReceiveEndpoint("events", e => e.Handler<IEvent>(_ => Console.Out.WriteLineAsync("handled an event"))).Ready;
        await bus.ConnectReceiveEndpoint("careless", e =>
        {
            e.UseRawJsonDeserializer();
            e.Handler<OrderPlaced>(Print);
            e.Handler<OrderCancelled>(Print);
        }).Ready;
        Console.WriteLine("listening");
        await host.WaitForShutdownAsync();
    }

    static Task Print<T>(ConsumeContext<T> context) where T : class =>
        Console.Out.WriteLineAsync($"handled {context.Message}");

    /// <summary>Publishes from the context of each order, as its consumer could.</summary>
    class Reporter : IConsumeObserver
    {
        public Task PreConsume<T>(ConsumeContext<T> context) where T : class =>
            context.Message is OrderPlaced order
                ? context.Publish(new Seen(order.Id, context.ReceiveContext.InputAddress.Segments[^1], context.MessageId,
                                           Activity.Current?.TraceId.ToString()))
                : Task.CompletedTask;

        public Task PostConsume<T>(ConsumeContext<T> context) where T : class => Task.CompletedTask;

        public Task ConsumeFault<T>(ConsumeContext<T> context, Exception exception) where T : class => Task.CompletedTask;
    }
}

// PRINTED class OrderPlacedConsumer
