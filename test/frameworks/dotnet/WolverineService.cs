using System.Diagnostics;
using System.Security.Cryptography;
using System.Text;
using Microsoft.Extensions.Hosting;
using Npgsql;
using Wolverine;
using Wolverine.Postgresql;
using Wolverine.RabbitMQ;

namespace Shop;

public static class WolverineService
{
    public static async Task Run(HostApplicationBuilder builder, Uri brokerUrl, string connectionString)
    {
        builder.UseWolverine(opts =>
        {
            // Wolverine would also take MassTransit's consumer for a handler.
            opts.Discovery.DisableConventionalDiscovery().IncludeType(typeof(OrderHandler));
            // PRINTED UseRabbitMq
            opts.ListenToRabbitQueue("first").UseDurableInbox();
            opts.ListenToRabbitQueue("second").UseDurableInbox();
        });
        using var host = builder.Build();
        await host.StartAsync();
        Console.WriteLine("listening");
        await host.WaitForShutdownAsync();
    }
}

public static class OrderHandler
{
    public static async Task<OrderPaid> Handle(OrderPlaced order, Envelope envelope, NpgsqlDataSource database)
    {
        await using var insert = database.CreateCommand("INSERT INTO invoices (order_id, correlation_id, trace) VALUES ($1, $2, $3)");
        insert.Parameters.AddWithValue(order.Id);
        insert.Parameters.AddWithValue(envelope.CorrelationId ?? "");
        insert.Parameters.AddWithValue(Activity.Current?.TraceId.ToString() ?? "");
        await insert.ExecuteNonQueryAsync();
        return new OrderPaid(order.Id, 19.90m);
    }
}
